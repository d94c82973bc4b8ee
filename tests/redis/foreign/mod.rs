//! Locks beside an application's own data (S21).
//!
//! The tests have multi-thread runtimes. On any other, their connections would load the library's
//! one thread, which all tests share.

mod every_operation;
mod fair;
pub mod helpers;
mod probes_and_stamps;
mod waiters_and_holders;

use redquorum::Builder;

use crate::support::wait::LONG_TTL;

pub fn builder(urls: &[String]) -> Builder {
    let builder = support::builder().masters(urls);
    builder.key_prefix("lock:").ttl(LONG_TTL)
}
