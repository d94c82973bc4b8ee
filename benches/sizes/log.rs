//! A subscriber that counts the bytes of the library's log, while it is turned on.

use std::io::{self, Write};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use tracing_subscriber::filter::{LevelFilter, dynamic_filter_fn};
use tracing_subscriber::fmt;
use tracing_subscriber::prelude::*;

static IS_ON: AtomicBool = AtomicBool::new(false);
static BYTES: AtomicUsize = AtomicUsize::new(0);

pub fn install() {
    let filter = dynamic_filter_fn(|_, _| IS_ON.load(Relaxed));
    let layer = fmt::layer().with_writer(|| Counter);
    let layer = layer.with_filter(filter.with_max_level_hint(LevelFilter::DEBUG));
    tracing_subscriber::registry().with(layer).init();
}

pub fn set_on(is_on: bool) {
    IS_ON.store(is_on, Relaxed);
}

/// How much has been logged since the program started.
pub fn bytes() -> f64 {
    BYTES.load(Relaxed) as f64
}

struct Counter;

impl Write for Counter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        BYTES.fetch_add(line.len(), Relaxed);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
