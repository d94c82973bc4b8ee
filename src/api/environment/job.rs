//! The variables that the command sets. They are no settings, but a job's programs inherit them.

/// The fencing token of the job's lock, if it has one.
pub const FENCING_TOKEN: &str = "REDQUORUM_FENCING_TOKEN";

/// The tokens of all enclosing `run` commands, without labels.
pub const HELD: &str = "REDQUORUM_HELD";

/// The name of the job's lock.
pub const LOCK: &str = "REDQUORUM_LOCK";

/// The number of the job's permit, if it has one.
pub const PERMIT: &str = "REDQUORUM_PERMIT";

/// The pid of a command that has restarted itself. The same name, followed by an argument's index,
/// has that argument.
pub const RESTARTED: &str = "REDQUORUM_RESTARTED";
