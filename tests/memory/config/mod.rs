//! Settings, URLs and resource names are understood, or refused with the cause and without secrets
//! (S1, S15).

mod limits;
mod masters;
mod quarantine_in_url;
mod quorum;
mod resource_names;
pub(crate) mod settings;

use redquorum::{Builder, Config, ConfigError};
use serde_json::Value;

use crate::helpers::*;

fn three() -> Builder {
    builder(&masters::<3>())
}

#[track_caller]
fn refused(builder: Builder) -> ConfigError {
    builder.build().expect_err("it can't be used")
}

/// The masters' addresses, or the error.
fn read(settings: Value) -> Result<Vec<String>, String> {
    let config: Config = serde_json::from_value(settings).map_err(|error| error.to_string())?;
    let redlock = config
        .builder()
        .build()
        .map_err(|error| error.to_string())?;
    Ok(redlock.addresses().map(str::to_owned).collect())
}
