//! Another thread writes the lines, but they keep the spans and the subscriber of their caller.

use redquorum::{MemoryMaster, Wait};
use tracing::Instrument;
use tracing_subscriber::filter::LevelFilter;

use crate::collector::Log;
use crate::helpers::*;
use crate::support::fleet::Fleet;
use crate::support::kind::Kind;

const LOSS: &str = "WARN order{id=7}: redquorum::incident: a lock was lost";

#[tokio::test(start_paused = true)]
async fn a_line_is_inside_its_callers_span_and_that_of_its_request() {
    for (level, spans) in [
        (LevelFilter::INFO, "order{id=7}: "),
        (
            LevelFilter::DEBUG,
            "order{id=7}:lock{resource=\"a\" kind=Plain}: ",
        ),
    ] {
        let (log, _logging) = Log::of_thread_at(level);
        let masters = masters::<1>();
        masters.iter().for_each(MemoryMaster::kill);
        let request = redlock(&masters).lock("a").wait(ms(500)).into_future();
        let span = tracing::info_span!("order", id = 7);
        request.instrument(span).await.unwrap_err();
        let lines = log.lines_with("WARN");
        let start = format!("WARN {spans}redquorum::incident: waiting for a quorum");
        assert!(lines[0].contains(&start), "{lines:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_span_of_a_request_is_closed_when_it_ends_or_is_cancelled() {
    let (log, _logging) = Log::of_thread_with_span_ends();
    let redlock = redlock(&masters::<1>());
    let callers = async {
        let _held = redlock.lock("a").await.unwrap();
        let waiting = tokio::time::timeout(ms(100), redlock.lock("a"));
        waiting.await.unwrap_err();
    };
    callers.instrument(tracing::info_span!("order")).await;
    let ends = log.lines_with(": close");
    let is_request = |line: &&String| line.contains("order:lock{");
    assert_eq!(ends.iter().filter(is_request).count(), 2, "{ends:#?}");
    assert_eq!(ends.len(), 3, "the caller's span is closed too: {ends:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_scoped_subscriber_gets_its_lines_after_its_scope_has_ended() {
    let (log, logging) = Log::of_thread();
    let masters = masters::<1>();
    masters[0].kill();
    let name = "only for the scoped subscriber";
    redlock(&masters).lock(name).try_once().await.unwrap_err();
    drop(logging);
    assert_eq!(log.lines_with(name).len(), 1);
    assert_eq!(Log::of_process().lines_with(name), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_guard_keeps_no_span_open_and_the_warning_of_its_loss_names_the_lock() {
    for kind in Kind::all_but(&[Kind::Blocking]).filter(|kind| kind.has_guard()) {
        let (log, _logging) = Log::of_thread_with_span_ends();
        let masters = masters::<1>();
        let call = kind.call(&redlock(&masters), "stock").auto_extend();
        let span = tracing::info_span!("order", id = 7);
        let held = call.acquire(Wait::No).instrument(span).await.unwrap();
        let ends = log.lines_with(concat!("order{id=7}: ", module_path!(), ": close"));
        assert_eq!(ends.len(), 1, "{kind:?}");
        masters[0].kill();
        held.lease().lost().await;
        let losses = log.lines_with("WARN redquorum::incident: a lock was lost");
        assert!(losses[0].contains("stock"), "{:#?}", log.lines());
    }
}

#[tokio::test]
async fn the_warning_of_a_jobs_loss_is_inside_its_span() {
    let (log, _logging) = Log::of_thread_at(LevelFilter::INFO);
    let fleet = Fleet::start(1).await;
    let job = fleet.client().await.lock(KEY).once("run", ms(60_000));
    let running = job.run(async |_| {
        fleet[0].wipe().await;
        std::future::pending::<anyhow::Result<()>>().await
    });
    let span = tracing::info_span!("order", id = 7);
    running.instrument(span).await.unwrap_err();
    assert_eq!(log.lines_with(LOSS).len(), 1, "{:#?}", log.lines());
}

#[tokio::test]
async fn the_librarys_thread_warns_inside_the_span_of_a_section() {
    let (log, _logging) = Log::of_thread_at(LevelFilter::INFO);
    let fleet = Fleet::start(1).await;
    let redlock = fleet.client().await;
    let section = async |_| {
        fleet[0].wipe().await;
        std::future::pending::<()>().await;
    };
    let span = tracing::info_span!("order", id = 7);
    let holding = redlock.lock(KEY).hold(section);
    holding.instrument(span).await.unwrap_err();
    assert_eq!(log.lines_with(LOSS).len(), 1, "{:#?}", log.lines());
}

#[tokio::test(start_paused = true)]
async fn the_log_of_lock_all_grows_in_proportion_to_its_resources() {
    let log_size = async |count: usize| {
        let (log, _logging) = Log::of_thread_at(LevelFilter::DEBUG);
        let names = (0..count).map(|number| format!("item:{number:03}"));
        let _held = redlock(&masters::<1>()).lock_all(names).await.unwrap();
        let span = format!(r#"kind=AllOf {{ count: {count}, first: "item:000""#);
        let lines = log.lines_with("kind=AllOf");
        let size = lines.concat().len();
        (size, lines[0].contains(&span))
    };
    let (small, large) = (log_size(10).await, log_size(100).await);
    assert!(large.0 <= 15 * small.0, "{small:?} and {large:?}");
    assert!(
        small.1 && large.1,
        "the span has the count and the first name"
    );
}
