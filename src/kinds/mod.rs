//! The kinds of locks, one file each. A kind defines how one attempt is made, and
//! [`waiting`](crate::waiting) decides when attempts are made.

pub(crate) mod exclusive;
pub(crate) mod marker;
pub(crate) mod permit;
pub(crate) mod several;
pub(crate) mod shared;
