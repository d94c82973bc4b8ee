//! Wrong set-ups, and the check of what their user is told.

pub mod peers;
pub mod row;
