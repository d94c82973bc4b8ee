//! Which servers are the masters.

mod changes;
mod voters;
