//! Taking a free lock.

mod errors;
pub(crate) mod rounds;
mod validity;
