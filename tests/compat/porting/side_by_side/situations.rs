//! Each situation runs one lock on a new server, and returns its cells of the manual's table.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::client::{Client, Lock};
use crate::support::inspect;
use crate::support::proxy::Proxy;
use crate::support::rng::random_share;
use crate::support::server::Server;
use crate::support::wait::finished;

const KEY: &str = "job";

/// The pause between a rival's attempts.
const PAUSE: Duration = Duration::from_millis(200);

/// Work that never ends, unless its lock stops it.
struct Holder(oneshot::Sender<()>);

impl Holder {
    /// `None` if the lock is busy.
    async fn start(client: Client) -> Option<Self> {
        let (began, has_begun) = oneshot::channel();
        let work = Box::pin(async {
            let (is_working, _working) = oneshot::channel();
            assert!(began.send(is_working).is_ok());
            pending().await
        });
        let task = tokio::spawn(async move { client.run_or_skip(KEY, work).await });
        if let Ok(is_working) = has_begun.await {
            return Some(Self(is_working));
        }
        assert!(
            !task
                .await
                .unwrap()
                .expect("the lock is busy, which is no error")
        );
        None
    }

    /// What became of the lock, as a rival finds once the server grants locks again.
    async fn fate(&self, rival: &Client) -> &'static str {
        until_granted(rival, "free").await;
        match (rival.attempt(KEY).await.unwrap(), self.0.is_closed()) {
            (_, true) => "work stopped",
            (true, false) => "two holders",
            (false, false) => "lock kept",
        }
    }
}

async fn until_granted(client: &Client, key: &str) {
    let trying = async {
        while !matches!(client.attempt(key).await, Ok(true)) {
            sleep(PAUSE).await;
        }
    };
    finished(trying).await;
}

/// Whether the server has run for as long as the default quarantine.
async fn has_waited_for_quarantine(server: &Server) -> bool {
    let uptime = inspect::info(&server.url(), "server", "uptime_in_seconds").await;
    uptime.unwrap().parse::<u64>().unwrap() >= 10
}

/// A holder that reaches the server at `url`, and a rival that reaches it directly.
async fn holder_and_rival(lock: Lock, url: &str, server: &Server) -> (Holder, Client) {
    let direct = server.url();
    let clients = tokio::try_join!(Client::start(lock, url), Client::start(lock, &direct));
    let (holder, rival) = clients.unwrap();
    (Holder::start(holder).await.expect("it is free"), rival)
}

pub async fn three_start_with_their_server(lock: Lock) -> String {
    let server = Server::start().await;
    let start = async |()| Holder::start(Client::start(lock, &server.url()).await.unwrap()).await;
    let holders = join_all([(); 3].map(start)).await;
    assert_eq!(holders.iter().flatten().count(), 1, "{lock:?}");
    match has_waited_for_quarantine(&server).await {
        false => "one gets it".into(),
        true => "one gets it after 11 s".into(),
    }
}

/// The fate of a held lock, and of a request for a free one that is made in the stall.
pub async fn stall(lock: Lock, seconds: u64) -> [String; 2] {
    let mut server = Server::start().await;
    let (holder, rival) = holder_and_rival(lock, &server.url(), &server).await;
    server.stop();
    let stalling = async {
        sleep(Duration::from_secs(seconds)).await;
        server.cont();
    };
    let request = match tokio::join!(rival.attempt("other"), stalling).0 {
        Ok(true) => "granted afterwards",
        Ok(false) => "reported as busy",
        Err(_) => "error",
    };
    [holder.fate(&rival).await.into(), request.into()]
}

/// The fate of a held lock, and of a request for a free one that is made just after the restart.
pub async fn restart(lock: Lock, keeps_data: bool) -> [String; 2] {
    let mut server = Server::start().await;
    let (holder, rival) = holder_and_rival(lock, &server.url(), &server).await;
    if keeps_data {
        server.run("SAVE").await;
    }
    server.restart().await;
    let request = match rival.attempt("other").await {
        Ok(true) if has_waited_for_quarantine(&server).await => "granted within 11 s",
        Ok(true) => "granted at once",
        Ok(false) => "reported as busy",
        Err(_) => "error",
    };
    [holder.fate(&rival).await.into(), request.into()]
}

pub async fn restart_while_cut_off(lock: Lock) -> String {
    let mut server = Server::start().await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let (holder, rival) = holder_and_rival(lock, &proxy.url(), &server).await;
    proxy.refuse().await;
    server.restart().await;
    holder.fate(&rival).await.into()
}

async fn time_to_live(server: &Server) -> Duration {
    Duration::from_millis(server.ask(&format!("PTTL {KEY}")).await)
}

/// For how long others wait if the holder crashes now, and if it never releases. A real clock shows
/// only whether the key is extended; `tests/memory/one_server/stoppable.rs` shows for how long.
pub async fn crash_or_hang(lock: Lock) -> [String; 2] {
    let server = Server::start().await;
    let _holder = holder_and_rival(lock, &server.url(), &server).await;
    let first = time_to_live(&server).await;
    let after_crash = match first.as_secs() {
        0..=10 => "10 s".to_owned(),
        seconds => format!("{} min", seconds.div_ceil(60)),
    };
    let hang = Duration::from_secs(12);
    sleep(hang).await;
    let after_hang = match time_to_live(&server).await + hang / 2 > first {
        true => "`max_hold` plus up to 10 s".to_owned(),
        false => after_crash.clone(),
    };
    [after_crash, after_hang]
}

pub async fn without_scripts(lock: Lock) -> String {
    let server = Server::start().await;
    server
        .run("ACL SETUSER default -@all +@connection +set +get +del +info +pexpire +pttl")
        .await;
    let Ok(client) = Client::start(lock, &server.url()).await else {
        return "`connect` fails".into();
    };
    assert!(client.attempt(KEY).await.unwrap());
    match server.get(KEY).await {
        Some(_) => "releases fail".into(),
        None => "locks work".into(),
    }
}

/// Two clients with this lock and two hand-written ones take turns.
pub async fn beside_old_clients(lock: Lock) -> String {
    let server = Server::start().await;
    let url = server.url();
    let clients = [lock, lock, Lock::ByHand, Lock::ByHand].map(|lock| Client::start(lock, &url));
    let inside = Arc::new(AtomicUsize::new(0));
    let overlaps = Arc::new(AtomicUsize::new(0));
    let take_turns = async |client: anyhow::Result<Client>| {
        let client = client.unwrap();
        let mut turns = 0;
        while turns < 20 {
            let (inside, overlaps) = (inside.clone(), overlaps.clone());
            let work = Box::pin(async move {
                overlaps.fetch_add(inside.fetch_add(1, SeqCst), SeqCst);
                sleep(PAUSE / 10).await;
                inside.fetch_sub(1, SeqCst);
                Ok(())
            });
            turns += usize::from(client.run_or_skip(KEY, work).await.unwrap());
            sleep(PAUSE.mul_f64(random_share())).await;
        }
    };
    finished(join_all(
        join_all(clients).await.into_iter().map(take_turns),
    ))
    .await;
    match overlaps.load(SeqCst) {
        0 => "one holder at a time".into(),
        count => format!("{count} overlaps"),
    }
}
