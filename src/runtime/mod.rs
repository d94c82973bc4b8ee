//! Services of the process, on which the pure `core/` must not depend: time ([`clock`],
//! [`scheduler`]), [`random`] numbers, threads ([`background`], [`offload`]), state that is safe
//! across a fork ([`per_process`]), and the [`log`] with its queue ([`outbox`]).

pub(crate) mod active;
pub(crate) mod activity;
pub(crate) mod background;
pub(crate) mod clock;
pub(crate) mod ending;
pub(crate) mod flush;
pub(crate) mod gate;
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
pub(crate) mod rounded;
pub(crate) mod scheduler;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub mod simulation;
pub(crate) mod timeout;
