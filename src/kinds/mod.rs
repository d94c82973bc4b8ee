//! The kinds of locks, one file each. A kind says how one attempt is made;
//! [`waiting`](crate::waiting) says when.

pub(crate) mod exclusive;
pub(crate) mod marker;
pub(crate) mod permit;
pub(crate) mod several;
pub(crate) mod shared;
