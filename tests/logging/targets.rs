//! Which lines have the targets `redquorum::incident` and `redquorum::repeat`.

use std::future::pending;

use tokio::time::timeout;
use tracing_subscriber::filter::LevelFilter;

use crate::collector::Log;
use crate::helpers::*;

#[tokio::test(start_paused = true)]
async fn only_losses_and_stopped_sections_repeat_under_the_target_of_incidents() {
    let (log, _logging) = Log::of_thread_at(LevelFilter::DEBUG);
    let (masters, redlock) = masters_and_client::<1>();
    for _ in 0..3 {
        let section = redlock.lock(KEY).hold(|_| pending::<()>());
        timeout(ms(10), section).await.unwrap_err();
    }
    masters[0].reject(true);
    for _ in 0..3 {
        redlock.lock(KEY).try_once().await.unwrap_err();
    }
    // A filter matches each target that starts with its own.
    assert_eq!(log.lines_with("redquorum::incident").len(), 4);
    let stopped = log.lines_with("redquorum::incident: a caller dropped");
    assert_eq!(stopped.len(), 3);
    let repeats = log.lines_with("redquorum::repeat: a request found no quorum");
    assert_eq!(repeats.len(), 2);
}
