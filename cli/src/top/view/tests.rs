use proptest::prelude::*;
use redquorum::{HolderState, LockKind};
use unicode_width::UnicodeWidthStr;

use super::*;
use crate::top::history::Hold;

fn row(state: LockStatus, name: impl Into<Vec<u8>>, holder: &str) -> Row {
    let hold = Hold {
        holder: holder.to_owned(),
        origin: None,
        state: HolderState::Held,
        age: Duration::from_secs(65),
        remaining: Duration::from_secs(9),
        since_extension: Some(Duration::from_secs(1)),
    };
    Row {
        name: name.into(),
        kind: LockKind::Exclusive,
        state,
        holds: vec![hold],
        changes: 0,
        waiters: 2,
    }
}

fn view(rows: Vec<Row>) -> Dashboard {
    let mut view = Dashboard::new("", &Name::default(), &[]);
    view.table = Some(Table {
        rows,
        missing: Vec::new(),
        sampled_at: Instant::now(),
        period: Duration::from_secs(1),
    });
    view
}

/// The screen, 12 s after the sample.
fn screen(view: &Dashboard, width: usize, height: usize) -> Vec<String> {
    let now = view.table.as_ref().unwrap().sampled_at + Duration::from_secs(12);
    let lines = view.screen(now, Size { width, height });
    lines.into_iter().map(|line| line.text).collect()
}

#[test]
fn similar_rows_hide_neither_another_holder_nor_another_state() {
    let shard = |number| row(LockStatus::Long, format!("shard:{number}"), "indexer");
    let mut rows: Vec<_> = (0..998).map(shard).collect();
    rows.push(row(LockStatus::Long, "hung", "web-2"));
    rows.push(row(LockStatus::Hot, "stock", "web-1"));
    assert_eq!(
        screen(&view(rows), 90, 8)[1..],
        [
            "locks: 999 long, 1 hot; sampled 12 s ago, every 1 s",
            "state  lock     holder    age  changes  waiters  extended  left  kind       process",
            "long   shard:0  indexer  65 s        0        2   1 s ago   9 s  exclusive  -",
            "long   shard:1  indexer  65 s        0        2   1 s ago   9 s  exclusive  -",
            "long   hung     web-2    65 s        0        2   1 s ago   9 s  exclusive  -",
            "hot    stock    web-1    65 s        0        2   1 s ago   9 s  exclusive  -",
            "not shown: 996 long",
        ]
    );
}

#[test]
fn a_small_screen_keeps_the_holder_and_both_ends_of_the_name() {
    let name = format!("tenant:{}:4711", "x".repeat(200));
    let view = view(vec![
        row(LockStatus::Stuck, &*name, "web-2"),
        row(LockStatus::Hot, "b", "web-1"),
    ]);
    assert_eq!(screen(&view, 30, 4)[3], "stuck  tenant:..x:4711  web-2");
    assert!(view.plain(Instant::now()).contains(&name));
}

#[test]
fn long_names_leave_room_for_the_lease_in_80_columns() {
    let name = "order:0f8fad5b-d9cb-469f-a165-70867728950e";
    for seconds in [6, 3_599, 400 * 86_400] {
        let mut row = row(LockStatus::Leader, name, "checkout-api-7d9f8b6c5d-x2k9q");
        let hold = &mut row.holds[0];
        hold.age = Duration::from_secs(seconds);
        hold.remaining = hold.age;
        hold.since_extension = Some(hold.age);
        let lines = screen(&view(vec![row]), 80, 8);
        let time = time(Duration::from_secs(seconds));
        let cells = Vec::from_iter(lines[3].split_whitespace()).join(" ");
        assert!(cells.ends_with(&format!("{time} ago {time}")), "{lines:#?}");
    }
}

#[test]
fn the_hints_on_leaders_end_when_one_is_named_correctly() {
    let mut view = view(vec![
        row(LockStatus::Stuck, "order", "web-2"),
        row(LockStatus::Leader, "lock:leader", "web-1"),
    ]);
    let mut hints = |leader: Option<&str>| {
        view.leaders = Vec::from_iter(leader.map(|name| Name::new(name.as_bytes())));
        screen(&view, 120, 24).concat()
    };
    assert!(hints(None).contains("name its lock"));
    assert!(!hints(Some("lock:lead")).contains("--leader"));
    assert!(hints(Some("leader")).contains("matches no lock"));
}

#[test]
fn names_are_text_and_wide_ones_line_up() {
    let view = view(vec![
        row(LockStatus::Held, "注文", "東京"),
        row(LockStatus::Held, b"\xff\x1b[2J", "a\n\u{202e}"),
    ]);
    assert_eq!(
        screen(&view, 40, 5)[3..],
        [
            r"held   注文         東京         65 s",
            r"held   \xff\x1b[2J  a\n\u{202e}  65 s",
        ]
    );
}

#[test]
fn stale_rows_stay_on_the_screen_and_are_not_printed_again() {
    let mut view = view(vec![row(LockStatus::Stuck, "a", "web-2")]);
    view.fault = Some("no answer".to_owned());
    let lines = screen(&view, 80, 24);
    assert_eq!(lines[1], "locks: STALE, sampled 12 s ago; no answer");
    assert!(lines[4].contains("web-2"));
    assert!(!view.plain(Instant::now()).contains("web-2"));
}

#[test]
fn times_are_rounded_down_to_seconds() {
    let times = [999, 1_999, 59_999].map(Duration::from_millis);
    assert_eq!(times.map(time), ["0 s", "1 s", "59 s"]);
}

proptest! {
    #[test]
    fn any_text_fits_any_screen(
        names in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..80), 0..12),
        label in "(.|[\x1b\u{9b}\n 注❤\u{fe0f}\u{200d}\u{301}]){0,64}",
        width in 1..120_usize,
        height in 1..24_usize,
    ) {
        let rows = names.into_iter().map(|name| row(LockStatus::Stuck, name, &label));
        let mut view = view(rows.collect());
        view.fault = Some(label);
        let lines = screen(&view, width, height);
        prop_assert!(lines.len() <= height);
        for line in lines {
            prop_assert!(line.width() <= width, "{line:?}");
            prop_assert!(!line.contains(char::is_control), "{line:?}");
        }
    }
}
