//! Where a waiter queues, for each state of the master that all clients rank first.

use super::*;

const KEY: &[u8] = b"a";

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A server whose round trip was once `shortest`, and is `now`.
fn server(shortest: u64, now: u64) -> QueueServer {
    QueueServer {
        round_trip: ms(now),
        shortest_round_trip: ms(shortest),
        reply_timeout: reply_timeout(ms(now)),
        ..QueueServer::default()
    }
}

fn silent(millis: u64) -> QueueServer {
    QueueServer {
        silence: Some(ms(millis)),
        reply_timeout: Duration::ZERO,
        ..server(1, 1)
    }
}

/// Asks a question about these servers, which are in the order of their rank for the key.
fn ask<T>(ranked: &[QueueServer], question: impl FnOnce(QueueServers<'_>) -> T) -> T {
    let mut ids = Vec::from_iter((0..ranked.len()).map(|id| (id, id as u64)));
    let servers = Vec::from_iter(ranked.iter().map(|server| {
        let id = lead(ids.iter().copied(), KEY).unwrap();
        ids.retain(|(other, _)| *other != id);
        let id = id as u64;
        Some(QueueServer { id, ..*server })
    }));
    question(QueueServers {
        servers: &servers,
        reachable: MasterSet::of(ranked.len(), |master| ranked[master].silence.is_none()),
        quorum: Quorum::majority(ranked.len()).unwrap(),
        short_timeout: SHORT_TIMEOUT,
    })
}

fn choose(ranked: &[QueueServer], keeps_order: bool) -> Option<Choice> {
    let all = MasterSet::first(ranked.len());
    ask(ranked, |servers| servers.choose(KEY, all, keeps_order))
}

#[test]
fn p3_waiters_leave_a_master_only_for_a_reason_that_the_others_see_too() {
    let (near, far) = (server(1, 1), server(200, 200));
    let refusing = QueueServer {
        refuses_writes: true,
        ..near
    };
    // The first master, the other two, and then where others queue and where fair requests do,
    // each with their second queue.
    let table = [
        (near, near, (0, None), (0, None)),
        (server(1, 40), near, (0, None), (0, None)),
        (far, near, (0, Some(1)), (0, Some(1))),
        (server(400, 400), near, (1, None), (0, Some(1))),
        (server(400, 400), server(400, 400), (0, None), (0, None)),
        (near, far, (0, None), (0, None)),
        (server(1, 200), near, (1, None), (0, Some(1))),
        (server(1, 200), far, (0, None), (0, None)),
        (server(1, 200), server(1, 200), (0, None), (0, None)),
        (refusing, near, (1, None), (1, None)),
        (refusing, refusing, (0, None), (0, None)),
        (silent(0), near, (1, None), (0, None)),
        (silent(350), near, (1, None), (0, None)),
        (silent(400), near, (1, None), (1, None)),
    ];
    for (first, other, plain, fair) in table {
        let chosen = [false, true].map(|keeps_order| {
            let choice = choose(&[first, other, other], keeps_order).unwrap();
            (choice.master, choice.second)
        });
        assert_eq!(chosen, [plain, fair], "{first:?} beside {other:?}");
    }
}

#[test]
fn p3_waiters_leave_two_slow_masters_of_five() {
    let (near, slow) = (server(1, 1), server(1, 200));
    let servers = [slow, slow, near, near, near];
    assert_eq!(choose(&servers, false).unwrap().master, 2);
    assert_eq!(choose(&servers, true).unwrap().second, Some(2));
}

#[test]
fn p3_there_is_a_third_queue_only_while_another_master_may_become_slow() {
    let (near, slow) = (server(1, 1), server(1, 200));
    let third = |servers: &[QueueServer]| choose(servers, true).unwrap().third;
    assert_eq!(third(&[near; 5]), None);
    assert_eq!(third(&[slow, near, near]), None);
    assert_eq!(third(&[slow, near, near, near, near]), Some(2));
    assert_eq!(third(&[slow, near, slow, near, near]), None);
}

#[test]
fn p3_a_fair_request_waits_longer_for_a_master_and_longest_for_the_only_one() {
    let near = server(1, 1);
    let waits = |servers: &[QueueServer]| {
        [false, true].map(|keeps_order| {
            let choice = choose(servers, keeps_order)?;
            Some((choice.timeout + choice.patience).as_millis())
        })
    };
    assert_eq!(waits(&[near; 3]), [Some(50), Some(400)]);
    assert_eq!(waits(&[server(250, 250); 3]), [Some(510), Some(510)]);
    assert_eq!(waits(&[near]), [Some(50), Some(2_000)]);
    assert_eq!(waits(&[silent(1_500)]), [None, Some(2_000)]);
    assert_eq!(waits(&[silent(2_000)]), [None, None]);
}

#[test]
fn p3_a_process_follows_others_only_to_a_sound_master() {
    let near = server(1, 1);
    let refusing = QueueServer {
        refuses_writes: true,
        ..near
    };
    let all = MasterSet::first(3);
    let others = all.without(MasterSet::only(1));
    // The second master, the candidates after following others to it, and the sound masters that
    // rank below the first.
    let table = [
        (near, MasterSet::only(1), vec![1, 2]),
        (server(1, 200), all, vec![2]),
        (server(200, 200), all, vec![2]),
        (silent(0), all, vec![2]),
        (refusing, all, vec![2]),
    ];
    for (second, narrowed, below_first) in table {
        ask(&[near, second, near], |servers| {
            let below = |master| Vec::from_iter(servers.sound_below(master, KEY).iter());
            assert_eq!(servers.narrow(all, Some(1)), narrowed, "{second:?}");
            assert_eq!(servers.narrow(others, Some(1)), others, "{second:?}");
            assert_eq!(servers.narrow(all, None), all, "{second:?}");
            assert_eq!(below(0), below_first, "{second:?}");
            assert!(below(2).is_empty(), "{second:?}");
        });
    }
}
