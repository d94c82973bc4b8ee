//! Why a session has ended.

use thiserror::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum Cause {
    #[error("the server closed the connection")]
    Closed,
    #[error("the connection broke")]
    Broken,
    #[error("the connection was silent, though a new one was not")]
    Silent,
    #[error("its address leads to another server now")]
    AddressMoved,
    #[error("it is no master any more")]
    NotMaster,
    #[error("it has not been seen as the master lately")]
    Unconfirmed,
    #[error("the server or its data are not the same any more")]
    Changed,
    #[error("it did not confirm a new login")]
    LoginUnconfirmed,
    #[error("nobody uses it any more")]
    Unused,
}
