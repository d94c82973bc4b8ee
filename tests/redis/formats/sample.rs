//! Reads the recorded samples, and loads them into a server.
//!
//! A sample consists of *scenes*, each of which begins with its name in brackets, and has these
//! lines:
//!
//! | line | content |
//! |---|---|
//! | `time` | when it was recorded, in Unix milliseconds |
//! | `run_id`, `master_replid` | the ids of the server |
//! | `key` | the milliseconds that a key had left or -1, and the command that writes it; `\x20` is a space within a word |
//! | `ticket` | the ticket that the client got, if any |

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::support::inspect;
use crate::support::server::Server;
use crate::support::wait::LIMIT;

const SAMPLES: [&str; 9] = [
    include_str!("samples/1.txt"),
    include_str!("samples/2.txt"),
    include_str!("samples/3.txt"),
    include_str!("samples/4.txt"),
    include_str!("samples/5.txt"),
    include_str!("samples/6.txt"),
    include_str!("samples/7.txt"),
    include_str!("samples/8.txt"),
    include_str!("samples/9.txt"),
];

pub const LEDGER: &str = "{ledger-0}:since";

/// The period of the recorded jobs.
pub const PERIOD: Duration = Duration::from_secs(366 * 86_400);

/// By so much a period begins early.
const SKEW: Duration = Duration::from_secs(30);

pub struct Scene {
    pub format: usize,
    text: &'static str,
}

/// The scenes with this name. Every format from `first_format` on must have one.
pub fn scenes(name: &str, first_format: usize) -> impl Iterator<Item = Scene> {
    (first_format..=SAMPLES.len()).map(move |format| {
        println!("{name} in format {format}");
        let heading = format!("[{name}]\n");
        let mut all = SAMPLES[format - 1].split("\n\n");
        let text = all.find(|scene| scene.starts_with(&heading));
        Scene {
            format,
            text: text.expect("the sample has the scene"),
        }
    })
}

impl Scene {
    fn lines(&self, name: &str) -> impl Iterator<Item = &'static str> {
        let lines = self.text.lines().filter_map(|line| line.split_once(' '));
        lines.filter_map(move |(first, rest)| (first == name).then_some(rest))
    }

    pub fn field(&self, name: &str) -> &'static str {
        self.lines(name).next().expect("the scene has the line")
    }

    /// When the scene was recorded, since the Unix epoch.
    pub fn time(&self) -> Duration {
        Duration::from_millis(self.field("time").parse().unwrap())
    }

    /// The last word of the first `key` line with this text: a value, a member or a count.
    pub fn stored(&self, text: &str) -> &'static str {
        let line = self.lines("key").find(|line| line.contains(text));
        let (_, last) = line.and_then(|line| line.rsplit_once(' ')).expect(text);
        last
    }

    /// Replaces the server's data with that of the scene, as if it had just been recorded there.
    pub async fn load(&self, server: &Server) {
        server.wipe().await;
        self.load_some(server, "", Duration::ZERO).await;
    }

    /// Writes the keys whose lines have this text, as if they had been recorded `age` ago. Only the
    /// server's ids and the points in time differ from the recording.
    pub async fn load_some(&self, server: &Server, text: &str, age: Duration) {
        let recorded = self.time();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let shift = (now - age).as_micros() as i64 - recorded.as_micros() as i64;
        let run_id = server.info("server", "run_id").await.unwrap();
        let replication_id = server.info("replication", "master_replid").await.unwrap();
        for line in self.lines("key").filter(|line| line.contains(text)) {
            let line = line
                .replace(self.field("run_id"), &run_id)
                .replace(self.field("master_replid"), &replication_id)
                .replace(&period_at(recorded), &period_at(now));
            let (left, command) = line.split_once(' ').unwrap();
            let words = command.split(' ').map(|word| word.replace(r"\x20", " "));
            let mut words = Vec::from_iter(words);
            shift_times(&mut words, shift);
            let url = server.url();
            inspect::ask::<()>(&url, redis::Cmd::new().arg(&words)).await;
            if left != "-1" {
                let mut left = Duration::from_millis(left.parse().unwrap()) - age;
                // A queue has only seconds left, and must not expire while a test looks at it. But the
                // TTL of its calls says how old they are.
                if !words[1].ends_with(":queue:since") {
                    left = left.max(LIMIT);
                }
                let expire = format!("PEXPIRE {} {}", words[1], left.as_millis());
                server.run(&expire).await;
            }
        }
    }
}

/// Moves the points in time in a command by so many microseconds. Origins and the counters' own
/// keys stay as they are.
fn shift_times(words: &mut [String], micros: i64) {
    let [command, key, arguments @ ..] = words else {
        panic!("a command has a key");
    };
    let millis = micros / 1000;
    for pair in arguments.chunks_mut(2) {
        if key == LEDGER {
            pair[1] = shifted_member(&pair[1], micros);
        } else if key.ends_with(":queue:since") {
            pair[0] = shifted(&pair[0], 2048 * millis);
        } else if key.ends_with(":since") || key.ends_with(":queue") {
            // An odd score in a queue is a reader's.
            pair[0] = shifted(&pair[0], micros / 2 * 2);
        } else if command == "ZADD" {
            pair[0] = shifted(&pair[0], millis);
        }
    }
}

fn shifted_member(member: &str, micros: i64) -> String {
    let expiry = |digits| format!("{:0>16}", shifted(digits, micros / 1000));
    if let Some(reminder) = member.strip_prefix('t') {
        let (time, copy) = reminder.split_at(16);
        format!("t{}{}", expiry(time), shifted_member(copy, micros))
    } else if member.starts_with('k') {
        let (start, time) = member.split_at(member.len() - 16);
        match start.split_once(' ') {
            Some((start, count)) => format!("{start} {}{}", shifted(count, micros), expiry(time)),
            None => format!("{start}{}", expiry(time)),
        }
    } else {
        let (birth, time) = member.split_once(':').unwrap();
        format!("{birth}:{}", shifted(time, micros))
    }
}

fn shifted(time: &str, by: i64) -> String {
    (time.parse::<i64>().unwrap() + by).to_string()
}

/// The end of the key of a periodic job's marker at this time.
fn period_at(time: Duration) -> String {
    let period = PERIOD.as_millis();
    format!(":{period}:{}", (time + SKEW).as_millis() / period * period)
}
