//! Runs a job at the times of a cron expression, on one of a service's replicas.

use std::time::Duration;

use croner::Cron;
use jiff::ZonedDateTime;
use redquorum::{Redlock, Wait};

/// This must exceed the longest time between two runs, or a restart would repeat the last one.
const REMEMBER_FOR: Duration = Duration::from_secs(7 * 24 * 3600);

const RETRY_AFTER: Duration = Duration::from_secs(5 * 60);

/// Runs `work` once for each time of the schedule, in the time zone of `now`, until a drain.
pub async fn keep_schedule(
    redlock: &Redlock,
    schedule: &Cron,
    now: impl Fn() -> ZonedDateTime,
    work: impl AsyncFn(&ZonedDateTime) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    loop {
        // The latest time names the run, so a replica that starts late catches up on it.
        let due = schedule.find_previous_occurrence(&now(), true)?;
        let name = due.strftime("%FT%T%:z").to_string();
        let request = redlock.lock("nightly").wait(Wait::Forever);
        let job = request.once(&name, REMEMBER_FOR).until_success();
        let mut pause = RETRY_AFTER;
        match job.run(async |_run| work(&due).await).await {
            Ok(_) => {
                let next = schedule.find_next_occurrence(&due, false)?;
                pause = now().duration_until(&next).try_into().unwrap_or_default();
            }
            Err(error) => eprintln!("the run for {name} has not succeeded: {error}"),
        }
        tokio::select! {
            biased;
            () = redlock.shutting_down() => return Ok(()),
            () = tokio::time::sleep(pause) => {}
        }
    }
}
