//! The simulated server gives the same replies and pushes as a real one.

use std::ops::Range;
use std::time::{Duration, Instant, UNIX_EPOCH};

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use redquorum_test_support::{resp, server};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

use crate::engine::server::resp::Reply;
use crate::engine::server::{Call, Options, Policy, Server, text};

/// A script that is made of these files, as `src/master/redis/wire/script.rs` has it.
macro_rules! script {
    ($($file:literal),+) => {
        concat!($(include_str!(concat!("../../../src/master/scripts/", $file, ".lua"))),+)
    };
}

const RELEASE: &str = script!("release");
const RELEASE_AND_WAKE: &str = script!(
    "format/base",
    "format/lock",
    "format/queue",
    "queue/rule",
    "queue/release"
);
const EXTEND: &str = script!("extend");
const SWAP: &str = script!("swap");
const COUNT_FAILURE: &str = script!("format/base", "format/lock", "count_failure");
const TAKE_SHARED: &str = script!(
    "format/base",
    "format/lock",
    "format/queue",
    "shared/clock",
    "shared/take",
    "shared/share"
);
const EXTEND_SHARED: &str = script!(
    "format/base",
    "format/lock",
    "format/queue",
    "shared/clock",
    "shared/extend",
    "shared/share"
);
const RELEASE_SHARED: &str = script!(
    "format/base",
    "format/lock",
    "format/queue",
    "queue/rule",
    "shared/release"
);
const JOIN: &str = script!(
    "format/base",
    "format/lock",
    "format/queue",
    "queue/rule",
    "queue/join"
);
const READ_LOCKS: &str = script!("format/base", "format/lock", "format/queue", "read");

/// What is done with a token. Releases take no notice of the time.
const OF_TOKENS: [&str; 6] = [
    RELEASE,
    EXTEND,
    TAKE_SHARED,
    EXTEND_SHARED,
    RELEASE_SHARED,
    COUNT_FAILURE,
];

const TAKE: &str = "return redis.call('SET', KEYS[1], ARGV[1], 'NX')";
const READ: &str = "return redis.call('GET', KEYS[1])";

/// Long enough for a time to live of some milliseconds to be over.
const A_WHILE: Duration = Duration::from_millis(40);

const CONNECTIONS: usize = 3;
const KEYS: [&str; 2] = ["r0", "r1"];
const VALUES: [&str; 2] = [
    "00000000000a0000000000008000800000000000000a",
    "00000000000a0000000000008000800000000000000b",
];
/// The first is the channel of a connection, and of the owners of the tokens above. Nobody hears
/// the second.
const PROCESSES: [&str; 2] = ["redquorum:00000000000a", "redquorum:00000000000b"];

/// A command of one of the connections, and whether time passes after it.
#[derive(Clone, Debug)]
struct Step {
    connection: usize,
    words: Vec<String>,
    then_waits: bool,
}

#[test]
fn the_simulated_server_does_what_a_real_one_does() {
    let runtime = Runtime::new().expect("a runtime");
    // When it looks for keys that are over is its own affair.
    let debug = ["--enable-debug-command", "yes"];
    let real = runtime.block_on(server::Server::start_with(&debug));
    let mut runner = TestRunner::new(Config {
        cases: 100,
        failure_persistence: None,
        ..Config::default()
    });
    let compared = runner.run(&proptest::collection::vec(step(), 1..40), |steps| {
        runtime.block_on(compare(&real, &steps))
    });
    compared.expect("they do the same");
}

/// Each server is over a limit of one byte, whatever it evicts.
#[test]
fn the_simulated_server_evicts_and_refuses_what_a_full_real_one_does() {
    let after = |first| format!("redis.call({first}) return redis.call('ZADD', 'set', '0', 'b')");
    let commands = [
        &["GET", "expiring"][..],
        &["GET", "lasting"],
        &["SET", "r0", "value"],
        &["ZADD", "set", "0", "a"],
        &["HINCRBY", "counter", "field", "1"],
        &["EVAL", &after("'GET', 'r0'"), "0"],
        &["EVAL", &after("'ZREM', 'set', ''"), "0"],
        &["ZADD", "set", "0", "c"],
        &["ZCARD", "set"],
        &["PEXPIRE", "lasting", "600000"],
        &["GET", "lasting"],
        &["DEL", "set"],
    ]
    .map(words);
    let policies = [
        (Policy::NoEviction, "noeviction"),
        (Policy::Volatile, "volatile-lru"),
        (Policy::AllKeys, "allkeys-lru"),
    ];
    let step = |words| Step {
        connection: CONNECTIONS - 1,
        words,
        then_waits: false,
    };
    Runtime::new().expect("a runtime").block_on(async {
        for (policy, name) in policies {
            let real = server::Server::start_with(&["--maxmemory-policy", name]).await;
            let mut pair = Pair::new(&real).await;
            let expiring = words(&["SET", "expiring", "value", "PX", "600000"]);
            pair.both(&step(expiring)).await;
            pair.both(&step(words(&["SET", "lasting", "value"]))).await;
            pair.simulated.options.max_memory = Some(1);
            pair.simulated.options.policy = policy;
            // The simulated server needs no memory of its own, so it would fit once it is empty.
            pair.simulated.is_out_of_memory = policy == Policy::AllKeys;
            real.run("CONFIG SET maxmemory 1").await;
            for words in &commands {
                let (real, simulated) = pair.both(&step(words.clone())).await;
                let is_alike = alike(words, &real, &simulated, Duration::ZERO);
                let replies = [real, simulated].map(|reply| text(&reply));
                assert!(is_alike, "{name}, {words:?}: {replies:?}");
            }
        }
    });
}

fn step() -> impl Strategy<Value = Step> {
    let connection = 0..CONNECTIONS;
    (connection, command()).prop_map(|(connection, (words, then_waits))| Step {
        // Some versions tell a client of all keys of a script that has read one of them.
        connection: if words.get(2).is_some_and(|keys| keys == "2" || keys == "3") {
            CONNECTIONS - 1
        } else {
            connection
        },
        words,
        then_waits,
    })
}

fn command() -> impl Strategy<Value = (Vec<String>, bool)> {
    prop_oneof![
        5 => plain().prop_map(|words| (words, false)),
        3 => scripted().prop_map(|words| (words, false)),
        3 => queued().prop_map(|words| (words, false)),
        1 => brief().prop_map(|words| (words, true)),
        1 => wrong().prop_map(|words| (words, false)),
    ]
}

fn key() -> impl Strategy<Value = &'static str> {
    proptest::sample::select(&KEYS)
}

fn value() -> impl Strategy<Value = &'static str> {
    proptest::sample::select(&VALUES)
}

fn millis(range: Range<u32>) -> impl Strategy<Value = String> {
    range.prop_map(|millis| millis.to_string())
}

/// So long that it isn't over before the case is.
fn long() -> impl Strategy<Value = String> {
    millis(200_000..600_000)
}

/// A lock, and a token with its time. Shares that end in the same millisecond would have no order.
fn held() -> impl Strategy<Value = [String; 3]> {
    let times = [millis(200_000..400_000), millis(500_000..600_000)];
    (key(), 0..VALUES.len(), times).prop_map(|(key, value, times)| {
        [key, VALUES[value], &times[value]].map(ToString::to_string)
    })
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(ToString::to_string).collect()
}

fn plain() -> impl Strategy<Value = Vec<String>> {
    let set = (key(), value(), long());
    let if_absent = (key(), value(), long());
    prop_oneof![
        set.prop_map(|(key, value, ttl)| words(&["SET", key, value, "PX", &ttl])),
        if_absent.prop_map(|(key, value, ttl)| words(&["SET", key, value, "NX", "PX", &ttl])),
        (key(), value()).prop_map(|(key, value)| words(&["SET", key, value, "NX"])),
        key().prop_map(|key| words(&["GET", key])),
        key().prop_map(|key| words(&["DEL", key, "r1"])),
        (key(), long()).prop_map(|(key, ttl)| words(&["PEXPIRE", key, &ttl])),
        key().prop_map(|key| words(&["PEXPIRE", key, "-1"])),
        key().prop_map(|key| words(&["PTTL", key])),
        key().prop_map(|key| words(&["TYPE", key])),
        key().prop_map(|key| words(&["PERSIST", key])),
        (0..5_u8).prop_map(|name| words(&["ZADD", "set", "0", &name.to_string()])),
        Just(words(&["ZCARD", "set"])),
        (-4..4_i8, -4..4_i8).prop_map(|(first, last)| {
            words(&["ZRANGE", "set", &first.to_string(), &last.to_string()])
        }),
        Just(words(&["PING"])),
        Just(words(&["SCAN", "0", "COUNT", "1000", "MATCH", "count*"])),
        (1..9_u8).prop_map(|step| words(&["HINCRBY", "counter", "field", &step.to_string()])),
        Just(words(&[
            "EVAL",
            "return redis.call('HGETALL', KEYS[1])",
            "1",
            "counter"
        ])),
        Just(words(&["CLIENT", "KILL", "ID", "999999"])),
        Just(words(&["CLIENT", "CACHING", "YES"])),
    ]
}

fn scripted() -> impl Strategy<Value = Vec<String>> {
    let script = || proptest::sample::select(&OF_TOKENS);
    let hash = |script: &str| redis::Script::new(script).get_hash().to_owned();
    prop_oneof![
        (script(), held()).prop_map(|(script, [key, value, ttl])| {
            words(&["EVAL", script, "1", &key, &value, &ttl])
        }),
        (script(), held()).prop_map(move |(script, [key, value, ttl])| {
            words(&["EVALSHA", &hash(script), "1", &key, &value, &ttl])
        }),
        script().prop_map(|script| words(&["SCRIPT", "LOAD", script])),
        Just(words(&[
            "EVAL", READ_LOCKS, "2", KEYS[0], KEYS[1], "0", "9"
        ])),
        (held(), value())
            .prop_map(|([key, old, ttl], new)| words(&["EVAL", SWAP, "1", &key, &old, new, &ttl])),
        Just(words(&["SCRIPT", "FLUSH"])),
        (key(), value()).prop_map(|(key, value)| words(&["EVAL", TAKE, "1", key, value])),
        key().prop_map(|key| words(&["EVAL", READ, "1", key])),
        Just(words(&["EVAL", "return ARGV[1]", "0", "7"])),
        Just(words(&["EVAL", "return 7.9", "0"])),
        Just(words(&["EVAL", "return true", "0"])),
    ]
}

/// The scripts of those who wait in the queue of a lock.
fn queued() -> impl Strategy<Value = Vec<String>> {
    let process = || proptest::sample::select(&PROCESSES);
    let release = proptest::sample::select(&[RELEASE_AND_WAKE, RELEASE_SHARED]);
    let queue = |key: &str| format!("{key}:queue");
    let calls = |key: &str| format!("{key}:queue:since");
    prop_oneof![
        (key(), process(), 0..4_u8).prop_map(move |(key, process, score)| {
            let (queue, calls, score) = (queue(key), calls(key), score.to_string());
            words(&[
                "EVAL", JOIN, "3", key, &queue, &calls, process, &score, "0", "0",
            ])
        }),
        (held(), process()).prop_map(move |([key, value, ttl], process)| {
            words(&[
                "EVAL",
                TAKE_SHARED,
                "2",
                &key,
                &queue(&key),
                &value,
                &ttl,
                process,
            ])
        }),
        (release, key(), value(), process()).prop_map(move |(release, key, value, process)| {
            let (queue, calls) = (queue(key), calls(key));
            words(&["EVAL", release, "3", key, &queue, &calls, value, process])
        }),
    ]
}

/// Commands after which a key is over in a moment. In less than some milliseconds a
/// real server that is held up finds it over while it still executes the command.
fn brief() -> impl Strategy<Value = Vec<String>> {
    prop_oneof![
        (key(), value(), millis(10..20))
            .prop_map(|(key, value, ttl)| words(&["SET", key, value, "PX", &ttl])),
        (key(), millis(10..20)).prop_map(|(key, ttl)| words(&["PEXPIRE", key, &ttl])),
        (
            proptest::sample::select(&OF_TOKENS),
            key(),
            value(),
            millis(10..20)
        )
            .prop_map(|(script, key, value, ttl)| words(&["EVAL", script, "1", key, value, &ttl])),
    ]
}

fn wrong() -> impl Strategy<Value = Vec<String>> {
    let wrong: Vec<Vec<String>> = [
        &["SET", "r0"][..],
        &["SET", "r0", "token-a", "PX"],
        &["SET", "r0", "token-a", "PX", "0"],
        &["SET", "r0", "token-a", "PX", "soon"],
        &["SET", "r0", "token-a", "MAYBE"],
        &["GET"],
        &["PEXPIRE", "r0", "soon"],
        &["EVAL", "return", "2", "r0"],
        &["EVAL", "return", "-1", "r0"],
        &["EVAL", "return", "some"],
        &["EVAL", "no script", "0"],
        &["EVAL", EXTEND, "1", "r0", "token-a", "soon"],
        &["EVALSHA", "0000000000000000000000000000000000000000", "0"],
        &["NONSENSE", "r0"],
    ]
    .into_iter()
    .map(words)
    .collect();
    proptest::sample::select(wrong)
}

async fn compare(real: &server::Server, steps: &[Step]) -> Result<(), TestCaseError> {
    let mut pair = Pair::new(real).await;
    let began = Instant::now();
    for step in steps {
        let (real, simulated) = pair.both(step).await;
        prop_assert!(
            alike(&step.words, &real, &simulated, began.elapsed()),
            "{:?}: {:?} and not {:?}",
            step,
            text(&real),
            text(&simulated)
        );
    }
    let (real, simulated) = pair.pushes().await;
    prop_assert_eq!(real, simulated);
    Ok(())
}

/// A real server and a simulated one, with as many connections.
struct Pair {
    connections: Vec<Connection>,
    simulated: Server,
    clients: Vec<i64>,
}

struct Connection {
    stream: TcpStream,
    unread: Vec<u8>,
    pushes: Vec<Vec<u8>>,
}

impl Pair {
    async fn new(real: &server::Server) -> Self {
        let mut connections = Vec::new();
        for _ in 0..CONNECTIONS {
            connections.push(Connection::to(real).await);
        }
        for command in [
            &["DEBUG", "SET-ACTIVE-EXPIRE", "0"][..],
            &["FLUSHALL"],
            &["SCRIPT", "FLUSH"],
        ] {
            connections[0].ask(&words(command)).await;
        }
        let mut simulated = Server::new(Options::default(), "simulated".to_owned(), 0);
        let clients = (0..CONNECTIONS).map(|_| simulated.connect()).collect();
        let mut pair = Self {
            connections,
            simulated,
            clients,
        };
        // One is told of all that it read, one of what it opted in to; the last one speaks
        // RESP2 and is told nothing.
        pair.prepare(0, &["CLIENT", "TRACKING", "ON", "NOLOOP"])
            .await;
        let opt_in = ["CLIENT", "TRACKING", "ON", "OPTIN", "NOLOOP"];
        pair.prepare(1, &opt_in).await;
        // Its reply is a push in the one, and a reply in the other.
        let subscribe = words(&["SUBSCRIBE", PROCESSES[0]]);
        pair.connections[0].ask(&subscribe).await;
        let call = Call {
            cannot_compare_ttls: false,
            client: pair.clients[0],
            now: pair.now(),
        };
        let subscribe: Vec<Vec<u8>> = subscribe.into_iter().map(Into::into).collect();
        pair.simulated.execute(call, &subscribe);
        pair
    }

    async fn prepare(&mut self, connection: usize, tracking: &[&str]) {
        for command in [&["HELLO", "3"][..], tracking] {
            self.both(&Step {
                connection,
                words: words(command),
                then_waits: false,
            })
            .await;
        }
    }

    /// What both reply.
    async fn both(&mut self, step: &Step) -> (Vec<u8>, Vec<u8>) {
        let real = self.connections[step.connection].ask(&step.words).await;
        let call = Call {
            cannot_compare_ttls: false,
            client: self.clients[step.connection],
            now: self.now(),
        };
        let bytes: Vec<Vec<u8>> = step.words.iter().map(|word| word.clone().into()).collect();
        let reply = self.simulated.execute(call, &bytes);
        let simulated = reply.encode(self.simulated.speaks_resp3(call.client));
        if step.then_waits {
            tokio::time::sleep(A_WHILE).await;
        }
        (real, simulated)
    }

    fn now(&self) -> u64 {
        UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as u64
    }

    /// A key that is over is found when it is looked for, if not before: in both, or
    /// only one of them tells of it.
    async fn look_for_keys_that_are_over(&mut self) {
        for key in KEYS {
            self.both(&Step {
                connection: CONNECTIONS - 1,
                words: words(&["GET", key]),
                then_waits: false,
            })
            .await;
        }
    }

    /// What both have told each connection.
    async fn pushes(&mut self) -> (Vec<Vec<String>>, Vec<Vec<String>>) {
        self.look_for_keys_that_are_over().await;
        let mut real = Vec::new();
        let mut simulated = Vec::new();
        for (connection, client) in self.connections.iter_mut().zip(&self.clients) {
            connection.ask(&words(&["PING"])).await;
            let pushes = connection.pushes.iter().map(|push| text(push));
            real.push(pushes.collect());
            let pushes = self.simulated.pushes.iter();
            let own = pushes.filter(|(to, _)| to == client);
            simulated.push(own.map(|(_, push)| text(push)).collect());
        }
        (real, simulated)
    }
}

impl Connection {
    async fn to(real: &server::Server) -> Self {
        let stream = TcpStream::connect(real.addr()).await;
        Self {
            stream: stream.expect("the server listens"),
            unread: Vec::new(),
            pushes: Vec::new(),
        }
    }

    async fn send(&mut self, words: &[String]) {
        let words = words.iter().map(|word| Reply::bulk(word));
        let request = Reply::Array(words.collect()).encode(false);
        let sent = self.stream.write_all(&request).await;
        sent.expect("the server reads");
    }

    /// Asks the real server, and reads its reply; keeps the pushes before it.
    async fn ask(&mut self, words: &[String]) -> Vec<u8> {
        self.send(words).await;
        loop {
            while let Some(frame) = resp::take_frame(&mut self.unread) {
                if resp::is_push(&frame) {
                    self.pushes.push(frame)
                } else {
                    return frame;
                }
            }
            let read = self.stream.read_buf(&mut self.unread).await;
            assert_ne!(read.expect("the server writes"), 0, "it closed");
        }
    }
}

/// Whether two replies mean the same: errors have the same code, and times to live
/// differ by no more than the `lag` between the two servers explains.
fn alike(words: &[String], real: &[u8], simulated: &[u8], lag: Duration) -> bool {
    let has_times =
        words[0] == "PTTL" || words.get(1).is_some_and(|s| s == JOIN || s == READ_LOCKS);
    match (real.first(), simulated.first()) {
        (Some(b'-'), Some(b'-')) => code(real) == code(simulated),
        _ if has_times => {
            let real = text(real);
            let simulated = text(simulated);
            let mut lines = real.lines().zip(simulated.lines());
            real.lines().count() == simulated.lines().count()
                && lines.all(|(real, simulated)| real == simulated || is_near(real, simulated, lag))
        }
        // Its fields are too many to be simulated.
        _ if words[0] == "HELLO" => true,
        _ => real == simulated,
    }
}

/// Whether both are numbers that are about the same.
fn is_near(real: &str, simulated: &str, lag: Duration) -> bool {
    let number = |line: &str| line.trim_start_matches(':').parse::<i64>().ok();
    // Each server rounds to milliseconds, when it writes and when it reads.
    let tolerance = lag.as_millis() as u64 + 4;
    let both = number(real).zip(number(simulated));
    both.is_some_and(|(real, simulated)| {
        // Scores in a queue are in microseconds.
        let is_score = real.abs() > 1 << 50;
        real.signum() == simulated.signum() && (is_score || real.abs_diff(simulated) < tolerance)
    })
}

fn code(error: &[u8]) -> String {
    let text = text(error);
    text.split([' ', '\r'])
        .next()
        .unwrap_or_default()
        .to_owned()
}
