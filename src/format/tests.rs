//! What is written can be read back, and other data is not mistaken for it.

use std::time::Duration;

use proptest::prelude::*;

use super::origin::{self, MAX_LABEL_LEN, Process, RunResult, StoredOrigin};
use super::token::{ClientName, Label, Token};
use super::value::{self, MAX_VALUE_LEN, Value, ValueState};
use super::{failure, key, marker, permits};
use crate::core::is_helper_key;
use crate::runtime::clock::Clock;

const UUID: &str = "[0-9a-f]{12}[48][0-9a-f]{3}[89ab][0-9a-f]{15}";

/// Names that are made of the pieces of keys.
const NAME: &str = "([{}:%a07]|once|permit|run|fence|%3A|\\PC){1,8}";

proptest! {
    #[test]
    fn a_value_is_read_as_it_was_written(
        owner in prop::option::of("([:-]|-kept|\\PC){1,12}"),
        process in "[0-9a-f]{12}",
        uuid in UUID,
        is_kept: bool,
    ) {
        let label = owner.as_ref().map(|owner| format!("{owner}:")).unwrap_or_default();
        let suffix = if is_kept { "-kept" } else { "" };
        let text = format!("{label}{process}{uuid}{suffix}");
        let value = Value::parse(&text).unwrap();
        prop_assert_eq!(value.owner, owner.as_deref());
        prop_assert_eq!(value.client_name, Some(&*process));
        prop_assert_eq!(value.state == ValueState::Held, !is_kept);
        prop_assert_eq!(Value::is_committed(text.as_bytes()), is_kept);
    }

    #[test]
    fn an_origin_is_read_as_it_was_written_with_any_host_and_owner(
        owner in "([]\\[,@:1]|[ -~]){1,64}",
        host in "([] ,@:]|\\PC){0,80}",
        millis in 0..10_000_000_000_000_u64,
        pid: u32,
        uuid in UUID,
    ) {
        let since = Duration::from_millis(millis);
        let host = &origin::storable_host(&host);
        let origin = StoredOrigin { since, pid, host, result: None };
        let started = format!("{origin}{owner}:0123456789ab{uuid}-kept");
        let results = [None, Some(RunResult::Succeeded), Some(RunResult::Failed)];
        let values = origin::values_of_marker(&started);
        prop_assert_eq!(values.len(), results.len());
        for (text, result) in values.iter().zip(results) {
            prop_assert!(text.len() <= MAX_VALUE_LEN && Value::is_committed(text.as_bytes()));
            let value = Value::parse(text).unwrap();
            prop_assert_eq!(value.origin, Some(StoredOrigin { result, ..origin }));
            prop_assert_eq!(value.owner, Some(&*owner));
            prop_assert_eq!(&origin::values_of_marker(text), &values);
        }
    }

    #[test]
    fn a_token_has_the_name_of_any_program_as_its_label(name in "\\PC{1,80}") {
        let owner = &origin::storable_label(name.clone());
        prop_assert!(!owner.is_empty() && owner.len() <= MAX_LABEL_LEN && name.starts_with(owner));
        let process = &Process::current(Clock::System);
        let now = Duration::from_millis(1_799_107_202_001);
        let token = Token::fresh(ClientName::fresh(), Label { process, now, owner }, false);
        let value = Value::parse(token.as_str()).unwrap();
        prop_assert_eq!(value.owner, Some(&**owner));
        let origin = value.origin.unwrap();
        prop_assert_eq!((origin.since, origin.pid), (now, std::process::id()));
    }

    #[test]
    fn s21_a_damaged_token_is_foreign(
        uuid in UUID,
        place in 0..44usize,
        damage in "|[0-9a-f]{2}|[A-Fg-z:é -]",
    ) {
        let mut text = format!("0123456789ab{uuid}");
        prop_assert!(!Value::is_foreign(&text));
        text.replace_range(place..=place, &damage);
        prop_assert!(Value::is_foreign(&text), "{}", text);
    }

    #[test]
    fn s21_only_sixteen_digits_are_a_server_stamp(text in "[+ 0-]?[0-9]{15,17}[. ]?") {
        let is_stamp = text.len() == 16
            && text.bytes().all(|byte| byte.is_ascii_digit())
            && !text.starts_with('0');
        let read = value::parse_stamp(text.as_bytes()).map(|time| time.as_micros().to_string());
        prop_assert_eq!(read, is_stamp.then_some(text));
    }

    #[test]
    fn a_marker_leads_back_to_its_job(job in NAME, run in NAME, period: Duration, start: Duration) {
        let job = job.as_bytes();
        for marker in [marker::named(job, run.as_bytes()), marker::periodic(job, period, start)] {
            // `j` and `{j}` share their markers.
            let stem = marker::job_of(&marker).map(marker::common_prefix);
            prop_assert_eq!(stem, Some(marker::common_prefix(job)));
            prop_assert!(!is_helper_key(&marker) && key::semaphore_of(&marker).is_none());
        }
    }

    #[test]
    fn a_record_of_failures_is_neither_a_marker_nor_a_lock(
        job in NAME,
        run in NAME,
        owner in "(-failed-1|:|[ -~]){1,7}",
        uuid in UUID,
        count: u64,
    ) {
        let marker = marker::named(job.as_bytes(), run.as_bytes());
        let name = failure::key(&marker);
        prop_assert_eq!(failure::marker_of(&name), Some(&*marker));
        prop_assert!(marker::job_of(&name).is_none() && key::semaphore_of(&name).is_none());
        let text = failure::value(&format!("{owner}:0123456789ab{uuid}"), count);
        prop_assert!(Value::parse(&text).is_none());
        let (value, read_count) = failure::parse(&text).unwrap();
        prop_assert_eq!((value.owner, read_count), (Some(&*owner), count));
    }

    #[test]
    fn only_a_named_marker_has_a_run_name(job in NAME, run in NAME, period: Duration) {
        let named = marker::named(job.as_bytes(), run.as_bytes());
        prop_assert_eq!(marker::run_name(&named), Some(run));
        let periodic = marker::periodic(job.as_bytes(), period, period);
        prop_assert_eq!(marker::run_name(&periodic), None);
    }

    #[test]
    fn only_a_periodic_marker_has_a_period(job in NAME, run in NAME, period: u64, start: u64) {
        let [period, start] = [period, start].map(Duration::from_millis);
        let periodic = marker::periodic(job.as_bytes(), period, start);
        prop_assert_eq!(marker::period_of(&periodic), Some((period, start)));
        let named = marker::named(job.as_bytes(), run.as_bytes());
        prop_assert_eq!(marker::period_of(&named), None);
    }

    #[test]
    fn a_permit_leads_back_to_its_semaphore(name in NAME, number in 0..permits::MAX_PERMITS) {
        let semaphore = permits::semaphore(name.as_bytes());
        let permit = permits::permit(&semaphore, number as u16);
        let (read_name, read_number) = key::semaphore_of(&permit).unwrap();
        prop_assert_eq!(permits::semaphore(read_name), semaphore);
        prop_assert_eq!(read_number, number);
        prop_assert!(!is_helper_key(&permit) && marker::job_of(&permit).is_none());
    }
}
