//! Names the masters that a listing has left out.

use redquorum::overview::MissingMaster;
use serde_json::{Value, json};

use super::text::group_by_fault;
use crate::output::Output;

pub fn missing_json(missing: &[MissingMaster]) -> Value {
    let entry =
        |master: &MissingMaster| json!({ "address": *master.address, "fault": cause(master) });
    missing.iter().map(entry).collect()
}

/// Each cause once, followed by its masters.
pub fn describe_missing_masters<'a>(missing: impl Iterator<Item = &'a MissingMaster>) -> String {
    group_by_fault(missing.map(|master| (cause(master), &*master.address)))
}

pub fn report_missing(missing: &[MissingMaster], output: Output) {
    if !missing.is_empty() {
        output.notice(format!(
            "masters are missing from the scan, so a marker that only they have is not shown: {}",
            describe_missing_masters(missing.iter())
        ));
    }
}

fn cause(master: &MissingMaster) -> String {
    match &master.fault {
        Some(fault) => fault.to_string(),
        None => "too far behind the others".to_owned(),
    }
}
