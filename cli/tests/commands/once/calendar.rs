//! Jobs for each month or year, which need `--once` with a date.

use super::run;
use crate::shell::Host;

#[tokio::test]
async fn a_period_of_months_or_years_is_refused_unless_the_risk_is_accepted() {
    let (host, _fleet) = Host::with_disks(1).await;
    for period in ["1month", "'3 Months'", "1y", "28d", "4w", "31d", "365d"] {
        let job = format!("{period} --once-per {period}");
        let ran = run(&host, &format!("{job} -q -- true")).await;
        let ran = ran.gave(65, "use --once \"$(date");
        ran.gave(65, "--accept-risk calendar)");
        let accepted = run(&host, &format!("{job} --accept-risk calendar -- true")).await;
        accepted.gave(0, "").assert_no_warning();
    }
    for period in ["1m", "5min", "1day", "1w", "27d", "32d"] {
        let ran = run(&host, &format!("job --once-per {period} -- true")).await;
        ran.gave(0, "").assert_no_warning();
    }
    host.run("redquorum help run").await.gave(0, "Thursday");
}

/// A function stands in for `date`. It answers only the question for the local month.
#[tokio::test]
async fn the_monthly_job_of_the_manual_goes_by_local_time() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut lines = include_str!("../../../../docs/jobs.md").lines();
    let recipe = lines
        .find(|line| line.starts_with("redquorum run"))
        .unwrap();
    for (month, program_status, status) in [(2, 0, 0), (3, 3, 3), (3, 0, 0), (3, 0, 75), (4, 0, 0)]
    {
        host.write("send-invoices", format!("#!/bin/sh\nexit {program_status}"));
        let date = format!(r#"date() {{ [ "$*" = +%Y-%m ] && echo 2027-0{month}; }}"#);
        let script = format!("{date}; chmod +x send-invoices; {recipe}");
        host.run(&script).await.gave(status, "");
    }
}
