//! Taking a free lock.

mod rounds;
mod validity;
