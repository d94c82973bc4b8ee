//! The names of keys and the forms of values on the masters (`docs/protocol.md`). Released clients read and write them, so
//! they can't change. The scripts recognise them with `master/scripts/format/`.

pub(crate) mod key;
pub(crate) mod permits;
pub(crate) mod swap;
#[cfg(test)]
mod tests;
pub(crate) mod token;
pub(crate) mod value;
