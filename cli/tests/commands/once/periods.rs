//! `--once-per` on healthy masters.

use futures::future::join_all;

use super::run;
use crate::shell::Host;

#[tokio::test]
async fn a_period_of_months_or_years_warns() {
    let (host, _fleet) = Host::with_disks(1).await;
    for period in ["1month", "'3 Months'", "1y", "28d", "4w", "31d"] {
        let job = format!("{period} --once-per {period}");
        let ran = run(&host, &format!("{job} -q -- true")).await;
        ran.gave(0, "use --once \"$(date");
        let skipped = run(&host, &format!("{job} -q -- true")).await;
        assert_eq!(skipped.gave(75, "").err, "");
    }
    for period in ["1m", "5min", "1day", "1w", "27d", "32d"] {
        let ran = run(&host, &format!("job --once-per {period} -- true")).await;
        ran.gave(0, "").assert_no_warning();
    }
    host.run("redquorum help run").await.gave(0, "Thursday");
}

#[tokio::test]
async fn ten_hosts_run_once_per_period_and_a_failed_run_can_be_repeated() {
    let (host, _fleet) = Host::with_masters(3).await;
    // The skew puts the period's boundary half a day from now.
    let skew =
        (86_400 + 43_200 - std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() % 86_400) % 86_400;
    let job = format!(
        "redquorum run job --once-per 1d --skew {skew}s -q -- sh -c 'echo $REDQUORUM_FENCING_TOKEN >> runs; exit 3'"
    );
    let mut all = join_all((0..10).map(|_| host.run(&job))).await;
    all.sort_by_key(|ran| ran.status);
    assert!(
        all[1..]
            .iter()
            .all(|ran| ran.status == Some(75) && ran.err.is_empty()),
        "{all:?}"
    );
    host.run(&job).await.gave(75, "");
    let advice = all[0].err.split_once("period: ").unwrap().1.trim();
    host.run(&format!("{advice} --yes"))
        .await
        .gave(0, "removed 1");
    host.run(&job).await.gave(3, "");
    let tokens: Vec<u64> = host
        .read("runs")
        .lines()
        .map(|line| line.parse().unwrap())
        .collect();
    assert!(
        matches!(tokens[..], [first, second] if first < second),
        "{tokens:?}"
    );
}
