//! The queues of an in-process master follow the same table of cases as the scripts.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use super::server::MemoryServer;
use crate::core::Ttl;
use crate::format::permits;
use crate::format::token::{ClientName, Token};
use crate::master::queue::{Advice, Join, Position};
use crate::master::{Action, Answer, Command, Listener};

/// A process's letter, and the messages to all processes.
struct Recorder(char, Arc<Mutex<Vec<String>>>);

impl Recorder {
    fn record(&self, kind: &str, key: &[u8]) -> bool {
        let message = format!("{}:{kind}:{}", self.0, char::from(key[key.len() - 1]));
        self.1.lock().unwrap().push(message);
        true
    }
}

impl Listener for Recorder {
    fn on_called(&self, key: &[u8], hold: Option<Duration>) -> bool {
        let hold = hold.map(|hold| format!("hold{}", hold.as_millis()));
        self.record(hold.as_deref().unwrap_or("free"), key)
    }
    fn on_reminded(&self, key: &[u8]) -> bool {
        self.record("join", key)
    }
    fn on_wanted(&self, key: &[u8]) -> bool {
        self.record("wanted", key)
    }
    fn on_left(&self, _: &[u8]) {}
    fn on_changed(&self, _: &[u8]) {}
    fn on_all_changed(&self) {}
    fn on_disconnected(&self) {}
}

fn command(words: &[&str], client_name: ClientName) -> Arc<Command> {
    let ttl = |millis| Ttl::new(Duration::from_millis(millis)).unwrap();
    let (hour, semaphore) = (ttl(3_600_000), permits::semaphore(b"s"));
    let mut key = match words[2].parse() {
        Ok(number) if words[0] != "join" => permits::permit(&semaphore, number),
        _ => b"L".as_slice().into(),
    };
    let token = format!("{client_name}0000000000008000800000000000000a");
    let (action, token) = match *words {
        ["join", _, score, ref size @ ..] => {
            let [permits, wanted, patience_millis] =
                [0, 1, 2].map(|at| size.get(at).map_or(0, |n| n.parse().unwrap()));
            if permits > 0 {
                key = semaphore;
            }
            let join = Join {
                client_name,
                score: score.parse().unwrap(),
                ttl: hour,
                permits,
                wanted: wanted as u8,
                patience_millis,
            };
            (Action::Join(join), token)
        }
        ["leave", ..] => return Command::leave(key, client_name),
        ["release", ..] => (Action::ReleaseAndWake(client_name), token),
        ["take", ..] => (Action::Take(hour), token),
        ["hold", ..] => (Action::Take(ttl(900)), format!("{token}-kept")),
        ["share", ..] => (Action::TakeShared(hour, None), token),
        _ => (Action::Take(hour), "theirs".to_owned()),
    };
    Command::new(action, key, Token::stored(&token, words[0] == "share"))
}

fn describe(action: Action, answer: Answer) -> String {
    match (action, answer) {
        (_, Answer::Advice(Advice::Due(free))) => {
            let numbers = free.numbers().iter();
            numbers.fold("due".to_owned(), |text, number| format!("{text} {number}"))
        }
        (_, Answer::Advice(Advice::Wait { position, .. })) => match position {
            Position::HoldEnds => "hold".to_owned(),
            other => format!("{other:?}").to_lowercase(),
        },
        (_, Answer::WokeAnother) => "2".to_owned(),
        (Action::ReleaseAndWake(_), answer) => u8::from(answer == Answer::Yes).to_string(),
        _ => String::new(),
    }
}

#[test]
fn p3_the_queues_follow_the_table_of_cases() {
    let mut names = [(); 4].map(|()| ClientName::fresh());
    names.sort();
    let index = |process: &str| "abcd".find(process).unwrap_or(0);
    for case in include_str!("../../../tests/redis/scripts/queue_cases.txt").split("\n\n") {
        let (mut now, messages) = (Instant::now(), Arc::<Mutex<Vec<_>>>::default());
        let mut server = MemoryServer::new(now);
        let mut listeners = Vec::new();
        for (name, letter) in names.into_iter().zip('a'..) {
            let listener: Arc<dyn Listener> = Arc::new(Recorder(letter, messages.clone()));
            server.clients.connect(name, Arc::downgrade(&listener));
            listeners.push(Some(listener));
        }
        for step in case.lines().filter(|line| !line.starts_with('#')) {
            let (words, expected) = step.split_once(" -> ").unwrap_or((step, ""));
            let mut found = String::new();
            match Vec::from_iter(words.split(' '))[..] {
                ["sleep", millis] => now += Duration::from_millis(millis.parse().unwrap()),
                ["die", process] => listeners[index(process)] = None,
                ref words => {
                    let command = command(words, names[index(words[1])]);
                    found = describe(command.action, server.execute(&command, now).unwrap());
                }
            }
            let messages = std::mem::take(&mut *messages.lock().unwrap());
            if !messages.is_empty() {
                found += &format!("; {}", messages.join(" "));
            }
            assert_eq!(found, expected, "{step}, in\n{case}");
        }
    }
}
