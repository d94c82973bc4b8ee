//! One operation that meets data at one key, and what must come of it.

use std::fmt::{Debug, Display};
use std::time::Duration;

use redis::AsyncCommands;
use redis::aio::MultiplexedConnection;
use redquorum::{ExtendError, Guard, Inspection, LockError, Redlock, Wait};

use super::data::{Data, Snapshot, assert_error, assert_hidden};
use super::key::Key;
use crate::support::held::Held;
use crate::support::kind::Kind;
use crate::support::wait::LONG_TTL;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Operation {
    // The data is there from the start.
    Acquire(Key),
    Wait(Key),
    Inspect,
    List,
    // The data replaces the key while a client waits.
    KeepWaiting(Key),
    // The data replaces a lock that is held.
    Extend,
    Release,
    Drop,
    Detach,
    Resume,
    Unlock,
    /// The data is at the lock by which resumers take turns.
    ResumeInTurn,
}

impl Operation {
    /// All that apply to a kind of lock.
    pub fn all(kind: Kind) -> Vec<Self> {
        use Key::*;
        use Operation::*;
        let common = [
            Acquire(Lock),
            Wait(Queue),
            KeepWaiting(Lock),
            KeepWaiting(Queue),
            Release,
            Drop,
        ];
        let extend: &[Self] = if kind.has_guard() { &[Extend] } else { &[] };
        let special: &[Self] = match kind {
            Kind::Plain => &[Inspect, List, Detach, Resume, ResumeInTurn, Unlock],
            Kind::Fenced => &[Acquire(Counter), KeepWaiting(Counter), Detach, Resume],
            Kind::Shared => &[Unlock],
            Kind::OneOf => &[
                Wait(Calls),
                KeepWaiting(Calls),
                Inspect,
                List,
                Detach,
                Resume,
                Unlock,
            ],
            Kind::SomeOf => &[Wait(Calls), KeepWaiting(Calls)],
            Kind::Election => &[Acquire(Counter), Inspect],
            // It waits like a plain lock, before it has a ticket.
            Kind::Resume => return vec![Extend, Release, Drop],
            _ if kind.is_once() => &[Acquire(Marker)],
            _ => &[],
        };
        [&common, extend, special].concat()
    }
}

pub struct Case<'a> {
    pub name: String,
    pub kind: Kind,
    pub data: Data,
    /// The client under test, and two that compete with it.
    pub clients: &'a [Redlock; 3],
    /// All masters of the clients.
    pub masters: &'a [MultiplexedConnection],
    /// The masters that get the data.
    pub occupied: &'a [MultiplexedConnection],
    pub blocks_quorum: bool,
    /// Whether the ACL lets the client tell data from a lock.
    pub can_classify: bool,
    pub snapshots: Vec<Snapshot>,
}

impl Case<'_> {
    pub async fn run(&mut self, operation: Operation) {
        match operation {
            Operation::Acquire(key) => {
                self.occupy(key).await;
                self.acquire(key).await;
            }
            Operation::Wait(key) => self.wait(key, true).await,
            Operation::KeepWaiting(key) => self.wait(key, false).await,
            Operation::Inspect => self.inspect().await,
            Operation::List => self.list().await,
            Operation::Resume | Operation::ResumeInTurn => self.resume(operation).await,
            Operation::Unlock => self.unlock().await,
            _ => self.overwrite_held(operation).await,
        }
    }

    async fn occupy(&mut self, key: Key) {
        self.write(&key.of(self.kind, &self.name)).await;
    }

    async fn write(&mut self, key: &str) {
        for master in self.occupied {
            self.snapshots.push(self.data.write(master, key).await);
        }
    }

    /// Whether data at `key` looks like a holder, for whom a request waits.
    fn looks_taken(&self, key: Key) -> bool {
        self.blocks_quorum
            && matches!(key, Key::Lock | Key::Marker)
            && (self.data.may_be_lock() || !self.can_classify)
    }

    /// Acquires, and checks the outcome. Wherever possible there is no time limit, so an error
    /// can't be a timeout.
    fn acquire(&self, key: Key) -> impl Future<Output = ()> + use<> {
        let redlock = self.clients[0].clone();
        let name = self.name.clone();
        let looks_taken = self.looks_taken(key);
        let kind = self.kind;
        let expected = self.expected_error(key);
        async move {
            let result = match (looks_taken, kind) {
                (true, Kind::Election) => acquire_taken(Kind::Fenced, &redlock, &name).await,
                (true, _) => acquire_taken(kind, &redlock, &name).await,
                (false, _) => kind.call(&redlock, &name).acquire(Wait::Forever).await,
            };
            match (result, expected) {
                (Ok(held), None) => {
                    if kind.has_guard() {
                        extend(&held).await.unwrap();
                    }
                    held.release().await.unwrap();
                }
                (Err(error), Some((variant, phrases))) => {
                    assert_error(error.cause(), variant, phrases);
                    assert!(
                        key != Key::Counter || format!("{error:?}").contains("Counter"),
                        "{error:?}"
                    );
                }
                (result, expected) => panic!("expected the error {expected:?}: {result:?}"),
            }
        }
    }

    /// The variant, where `""` is any, and phrases of the message.
    fn expected_error(&self, key: Key) -> Option<(&'static str, &'static [&'static str])> {
        match key {
            _ if !self.blocks_quorum => None,
            Key::Queue | Key::Calls => None,
            Key::Counter => Some(("NoQuorum", &["another name"])),
            _ if !self.can_classify => Some(("", &[])),
            Key::Lock if self.data.may_be_lock() => Some(("Taken", &["another library"])),
            Key::Lock | Key::Marker => Some(("NotALock", &["not a lock", "another name"])),
        }
    }

    /// One client holds the lock, one gives up, and the client under test waits until after the
    /// release.
    async fn wait(&mut self, key: Key, occupy_first: bool) {
        let [_, holder, impatient] = self.clients;
        let rival = self.kind.rival();
        // A request that times out must meet the data before it does.
        let occupy_first = occupy_first || self.looks_taken(key);
        // Otherwise the waiter could get a master's vote before the data replaces it there.
        let held = self.hold_everywhere(rival, holder).await;
        if occupy_first {
            self.occupy(key).await;
        }
        let waiter = self.acquire(key);
        let others = async {
            let error = acquire_taken(rival, impatient, &self.name)
                .await
                .unwrap_err();
            assert_error(
                error.cause(),
                if self.looks_taken(key) { "" } else { "Taken" },
                &[],
            );
            if !occupy_first {
                self.occupy(key).await;
            }
            let released = held.release().await;
            assert_hidden(&released);
            assert!(key == Key::Lock || released.is_ok(), "{released:?}");
        };
        tokio::join!(waiter, others);
    }

    async fn inspect(&mut self) {
        self.occupy(Key::Lock).await;
        let redlock = &self.clients[0];
        let name = &*self.name;
        let found = match self.kind {
            Kind::OneOf => redlock.inspect_permits(name, 2).await.unwrap(),
            Kind::Election => {
                let election = redlock.election(name);
                for leader in [election.leader().await, election.watch().changed().await] {
                    assert_hidden(&leader);
                    assert_eq!(leader.is_some(), self.looks_taken(Key::Lock));
                }
                vec![redlock.inspect(name).await, redlock.inspect("free").await]
            }
            _ => redlock.inspect_all([name, "free"]).await,
        };
        assert_hidden(&found);
        assert_eq!(found[1], Inspection::Free);
        match &found[0] {
            found if !self.blocks_quorum => assert_eq!(*found, Inspection::Free),
            found if !self.data.may_be_lock() => assert_eq!(format!("{found:?}"), "NotALock"),
            Inspection::Held(holders) => assert_eq!((holders.len(), &holders[0].owner), (1, &None)),
            found => panic!("not held: {found:?}"),
        }
    }

    async fn list(&mut self) {
        self.occupy(Key::Lock).await;
        assert_eq!(self.clients[0].list(&self.name).await.unwrap(), []);
        assert_eq!(self.clients[0].find(&self.name).await.unwrap(), []);
    }

    /// On a bare quorum, data on one master would end the lock. Unlike `Fleet::hold`, this opens no
    /// connections, of which thousands of cases would need too many.
    async fn hold_everywhere(&self, kind: Kind, redlock: &Redlock) -> Held {
        let call = kind.call(redlock, &self.name);
        let held = call.acquire(Wait::Forever).await.unwrap();
        let key = Key::Lock.of(kind, &self.name);
        for master in self.masters {
            while !master.clone().exists::<_, bool>(&key).await.unwrap() {
                // An acquisition skips a master that is slow. A section repairs that by itself.
                if kind.has_guard() {
                    extend(&held).await.unwrap();
                }
            }
        }
        held
    }

    async fn overwrite_held(&mut self, operation: Operation) {
        let held = self.hold_everywhere(self.kind, &self.clients[0]).await;
        self.occupy(Key::Lock).await;
        match operation {
            Operation::Extend => self.assert_fails_if_blocked(extend(&held).await),
            Operation::Detach => {
                self.assert_fails_if_blocked(into_guard(held).detach(LONG_TTL).await)
            }
            Operation::Release => {
                let released = held.release().await;
                assert_hidden(&released);
                assert!(self.blocks_quorum || released.is_ok(), "{released:?}");
            }
            _ => drop(held),
        }
    }

    async fn resume(&mut self, operation: Operation) {
        let redlock = &self.clients[0];
        let held = self.hold_everywhere(self.kind, redlock).await;
        let ticket = into_guard(held).detach(LONG_TTL).await.unwrap();
        let mut wait = Wait::Forever;
        if operation == Operation::ResumeInTurn {
            let key = &Key::Lock.of(self.kind, &self.name);
            let value: String = self.occupied[0].clone().get(key).await.unwrap();
            let id = value.strip_suffix("-ticket").unwrap();
            self.write(&format!("lock:redquorum:resume:{id}")).await;
            if self.looks_taken(Key::Lock) {
                wait = Wait::No;
            }
        } else {
            self.occupy(Key::Lock).await;
        }
        let resumed = redlock.resume(&ticket).wait(wait).await;
        assert!(
            !matches!(resumed, Err(LockError::NoQuorum { .. })),
            "{resumed:?}"
        );
        self.assert_fails_if_blocked(resumed);
    }

    /// The listing is older than the data.
    async fn unlock(&mut self) {
        let [redlock, holder, _] = self.clients;
        let _held = self.hold_everywhere(self.kind, holder).await;
        self.occupy(Key::Queue).await;
        let [lock] = &redlock.find(&self.name).await.unwrap().try_into().unwrap();
        assert_eq!(lock.waiters, 0);
        self.occupy(Key::Lock).await;
        let removed = redlock.unlock(lock).await.unwrap();
        assert!(self.blocks_quorum || removed == 1);
        assert_eq!(redlock.find(&self.name).await.unwrap(), []);
    }

    #[track_caller]
    fn assert_fails_if_blocked(&self, result: Result<impl Debug, impl Debug + Display>) {
        assert_eq!(result.is_err(), self.blocks_quorum, "{result:?}");
        if let Err(error) = result {
            assert_error(&error, "", &[]);
        }
    }
}

/// Waits briefly in vain, and then tries once. The cause of the first error depends on how fast the
/// masters are.
async fn acquire_taken(kind: Kind, redlock: &Redlock, name: &str) -> Result<Held, LockError> {
    let call = kind.call(redlock, name);
    let waited = call.clone().acquire(Duration::from_millis(100)).await;
    assert_error(&waited.unwrap_err(), "", &[]);
    call.acquire(Wait::No).await
}

pub async fn extend(held: &Held) -> Result<(), ExtendError> {
    for guard in held.guards() {
        guard.extend(LONG_TTL).await?;
    }
    Ok(())
}

fn into_guard(held: Held) -> Guard {
    match held {
        Held::One(guard) => guard,
        other => panic!("{other:?} has no single guard"),
    }
}
