//! Services of the process, on which the pure `core/` must not depend: time ([`clock`],
//! [`scheduler`]), [`random`] numbers, threads ([`background`], [`offload`]), state that is safe
//! across a fork ([`per_process`]), and the [`log`] with its queue ([`outbox`]).
//!
//! The program's code may block or panic, so it runs on threads of its own (S28). Paths are relative
//! to `src/`.
//!
//! | the program's code | runs on | see |
//! |---|---|---|
//! | a subscriber or logger, with its filter, and the start and end of our span | `redquorum-log`, from a bounded queue | `runtime/log/`, `runtime/outbox.rs` |
//! | the global recorder | `redquorum-metrics`, from another such queue, so that a stalled log silences no alert | `metrics/publisher.rs` |
//! | a provider of credentials, its error's text and its destructor | a thread for each call | `runtime/offload.rs` |
//! | the tasks that a provider spawns | `redquorum-login` | `runtime/background.rs` |
//! | a DNS look-up, and a TLS dial with its certificates | a thread for each, of which 16 may hang for one server | `master/redis/route/resolver.rs`, `dialer.rs` |
//! | the read of a password or certificate file | a thread for each, of which 16 may hang for one setting | `master/redis/route/files.rs` |
//!
//! `guide/runtime.rs` lists the exceptions, under *What your own threads can still do*. The hidden
//! callback for the command's events is called in place, and only stores them. A link's supervisor,
//! the scheduler and the threads' runtimes all go on after a panic.

pub(crate) mod activity;
pub(crate) mod background;
pub(crate) mod clock;
pub(crate) mod crowd;
pub(crate) mod ending;
pub(crate) mod exit;
pub(crate) mod flush;
pub(crate) mod gate;
pub(crate) mod host;
pub(crate) mod incident;
pub(crate) mod limit;
pub(crate) mod log;
pub(crate) mod mutex;
pub(crate) mod offload;
pub(crate) mod outbox;
pub(crate) mod per_process;
pub(crate) mod random;
pub(crate) mod receipt;
pub(crate) mod recent;
pub(crate) mod refusals;
pub(crate) mod scheduler;
pub(crate) mod sections;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub mod simulation;
pub(crate) mod timeout;
