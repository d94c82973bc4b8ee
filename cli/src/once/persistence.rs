//! Warns of masters that may lose a run's marker, which would let the job run twice.

use redquorum::{MarkerIncident, Redlock, Risk, Survives};

use super::{DAY, OnceJob, Schedule};
use crate::output::Output;

impl OnceJob<'_> {
    /// Warns if the masters may lose this run's marker in a restart or a crash. The check takes a
    /// few round trips. Eviction has a separate warning. Because cron mails all output, `quiet`
    /// leaves only the warning of a certain loss, and only for `--once` or a period of a day or
    /// more.
    pub async fn check_persistence(&self, redlock: &Redlock, quiet: bool, output: Output) {
        let is_frequent = matches!(self.schedule, Schedule::Periodic(period) if period < DAY);
        let accepted = self.settings.accepted_risks();
        if accepted.contains(Risk::Persistence) || (quiet && is_frequent) {
            return;
        }
        let states = redlock.masters().await;
        let find = |answer| {
            let incidents = [MarkerIncident::Restart, MarkerIncident::Crash].into_iter();
            let mut forecasts =
                incidents.map(|incident| (incident, states.marker_forecast(incident)));
            forecasts.find(|(_, forecast)| forecast.survives == answer)
        };
        let doubt = find(Survives::Unknown).filter(|_| !quiet);
        if let Some((incident, forecast)) = find(Survives::No).or(doubt) {
            let text = format!(
                "the masters may forget this run in a {incident}, and the job may then run twice; {}",
                forecast.detail
            );
            accepted.warn(Risk::Persistence, text, output);
        }
    }
}
