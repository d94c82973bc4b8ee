//! A leader logs each of its terms once.

use crate::collector::Log;
use crate::helpers::*;

#[tokio::test(start_paused = true)]
async fn each_way_to_lead_logs_one_line_with_the_term() {
    let log = Log::of_process();
    let masters = masters::<3>();
    let election = redlock(&masters).election("logged election");
    let leadership = election.campaign().await.unwrap();
    let first = leadership.term();
    leadership.resign().await.unwrap();
    let leading = election.lead(async |lease| lease.fencing_token().unwrap());
    let terms = [first, leading.await.unwrap()];
    let mut lines = log.lines_with("logged election");
    lines.retain(|line| line.contains("INFO"));
    assert_eq!(lines.len(), 2, "{lines:?}");
    for (line, term) in lines.iter().zip(terms) {
        assert_contains!(line, "this process is the new leader");
        assert_contains!(line, &format!("term={term}"));
    }
}
