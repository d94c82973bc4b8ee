//! The scripts of the queue follow `queue_cases.txt`.

use futures::StreamExt;
use redis::aio::MultiplexedConnection;

use super::run;
use super::shared::TAKE;
use crate::support::server::Server;
use crate::support::wait::finished;

const JOIN: &str = script!("queue/rule", "queue/join");
const RELEASE: &str = script!("queue/rule", "queue/release");
const LOCK: [&str; 3] = ["L", "L:queue", "L:queue:since"];
const SEMAPHORE: [&str; 2] = ["any:queue", "any:queue:since"];

fn channel(process: &str) -> String {
    format!("redquorum:00000000000{process}")
}

fn token(process: &str) -> String {
    format!("00000000000{process}0000000000008000800000000000000a")
}

/// Runs a script on a clock that stands at `millis`, so that a slow machine changes nothing.
async fn eval<T: redis::FromRedisValue>(
    connection: &mut MultiplexedConnection,
    (script, millis): (&str, u64),
    keys: &[&str],
    arguments: &[&str],
) -> T {
    let script = format!(
        "local server = redis
        local redis = {{pcall = server.pcall, call = function(name, key, ...)
          if name == 'TIME' then return {{1800000000, {millis} * 1000}} end
          local reply = server.call(name, key, ...)
          if name == 'PTTL' and string.find(tostring(server.pcall('GET', key)), 'kept$') then return 900 end
          if name == 'PEXPIRE' then server.call('HSET', 'ends', key, {millis} + ...) end
          if name == 'PTTL' and reply >= 0 and string.find(key, ':since$') then
            return server.call('HGET', 'ends', key) - {millis}
          end
          return reply
        end}}
        {script}"
    );
    let mut call = redis::cmd("EVAL");
    call.arg(script).arg(keys.len()).arg(keys).arg(arguments);
    call.query_async(connection).await.unwrap()
}

/// Returns the reply, in the words of the table.
async fn execute(c: &mut MultiplexedConnection, millis: u64, words: &[&str]) -> String {
    let (process, token) = (channel(words[1]), token(words[1]));
    match *words {
        ["join", _, score, ref semaphore @ ..] => {
            let (keys, wanted, patience) = match *semaphore {
                [size, wanted, patience] => {
                    let permits = &["0", "1", "2"][..size.parse().unwrap()];
                    ([permits, &SEMAPHORE].concat(), wanted, patience)
                }
                _ => (LOCK.to_vec(), "0", "0"),
            };
            let reply: Vec<usize> = eval(
                c,
                (JOIN, millis),
                &keys,
                &[&process, score, wanted, patience],
            )
            .await;
            let kind = ["due", "first", "behind", "unannounced", "hold"][reply[0]];
            let numbers = reply[1..].iter().filter(|_| kind == "due");
            numbers.fold(kind.to_owned(), |text, number| format!("{text} {number}"))
        }
        [command @ ("release" | "leave"), _, key] => {
            let keys = match key {
                "L" => LOCK.to_vec(),
                permit => [&[permit, "own:queue", "own:queue:since"][..], &SEMAPHORE].concat(),
            };
            let token = if command == "leave" { "0" } else { &token };
            let reply: u8 = eval(c, (RELEASE, millis), &keys, &[token, &process]).await;
            reply.to_string()
        }
        ["share", _, key] => {
            run(c, &["EVAL", TAKE, "1", key, &token, "3600000"]).await;
            String::new()
        }
        [command, _, key] => {
            let value = match command {
                "take" => token,
                "hold" => format!("{token}-kept"),
                _ => "theirs".to_owned(),
            };
            run(c, &["SET", key, &value, "EX", "3600"]).await;
            String::new()
        }
        _ => unreachable!("{words:?}"),
    }
}

#[tokio::test]
async fn p3_the_scripts_follow_the_table_of_cases() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let pubsub = server.client().get_async_pubsub().await.unwrap();
    let (mut subscriptions, mut messages) = pubsub.split();
    for case in include_str!("queue_cases.txt").split("\n\n") {
        run(&mut c, &["FLUSHALL"]).await;
        for process in ["a", "b", "c", "d", "e"] {
            subscriptions.subscribe(channel(process)).await.unwrap();
        }
        let mut millis = 0;
        for step in case.lines().filter(|line| !line.starts_with('#')) {
            let (command, expected) = step.split_once(" -> ").unwrap_or((step, ""));
            let mut found = String::new();
            match Vec::from_iter(command.split(' '))[..] {
                ["sleep", time] => millis += time.parse::<u64>().unwrap(),
                ["die", process] => subscriptions.unsubscribe(channel(process)).await.unwrap(),
                ref words => found = execute(&mut c, millis, words).await,
            }
            // This message follows all those of the step.
            run(&mut c, &["PUBLISH", &channel("e"), "end"]).await;
            let mut separator = "; ";
            loop {
                let message = finished(messages.next()).await.unwrap();
                let text: String = message.get_payload().unwrap();
                if text == "end" {
                    break;
                }
                found += &format!("{separator}{}:{text}", &message.get_channel_name()[21..]);
                separator = " ";
            }
            assert_eq!(found, expected, "{step}, in\n{case}");
        }
    }
}
