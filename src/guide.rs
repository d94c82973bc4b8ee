//! The manual: the pages of `docs/`.
//!
//! The repository has more: `docs/algorithm.md`, `docs/benchmarks.md`, `docs/comparison.md`, `cli/README.md`, `CHANGELOG.md` and
//! `CONTRIBUTING.md`.

/// Makes a module of each page. A page's link references lead to files. The definitions here come first, so in
/// rustdoc the same references lead to the modules.
macro_rules! pages {
    ($($name:ident, $file:literal, $summary:literal;)+) => {$(
        #[doc = $summary]
        ///
        /// [README]: crate
        /// [choosing]: crate::guide::choosing
        /// [cli]: crate::guide
        /// [fencing: how it works]: crate::guide::fencing#how-it-works
        /// [fencing: what is guaranteed]: crate::guide::fencing#what-is-guaranteed
        /// [fencing: what the resource must do]: crate::guide::fencing#what-the-resource-must-do
        /// [fencing]: crate::guide::fencing
        /// [guarded_get.lua]: crate::guide::samples
        /// [guarded_put.rs]: crate::guide::samples
        /// [guarded_set.lua]: crate::guide::samples
        /// [guarded_set.rs]: crate::guide::samples
        /// [guarded_update.rs]: crate::guide::samples
        /// [guide]: crate::guide::usage
        /// [jobs: shut down]: crate::guide::jobs#shut-down
        /// [jobs]: crate::guide::jobs
        /// [operations: permissions]: crate::guide::permissions
        /// [operations: what do you have]: crate::guide::operations
        /// [operations]: crate::guide::operations
        /// [permissions]: crate::guide::permissions
        /// [protocol: keys]: crate::guide::protocol#keys
        /// [protocol: values]: crate::guide::protocol#values
        /// [protocol: other data]: crate::guide::protocol#other-data
        /// [protocol]: crate::guide::protocol
        /// [runbook]: crate::guide::runbook
        /// [safety]: crate::guide::safety
        /// [settings]: crate::guide::settings
        /// [tls.rs]: crate::guide::samples
        #[doc = ""]
        #[doc = include_str!(concat!("../docs/", $file))]
        pub mod $name {}
    )+};
}

pages! {
    choosing, "choosing.md", "Which kind of lock to use.";
    fencing, "fencing.md", "Tokens with which a resource rejects the late writes of former holders.";
    jobs, "jobs.md", "Running something once, leader election, hand-over, shutdown, and listing locks.";
    operations, "operations.md", "Deploying and monitoring the masters.";
    permissions, "permissions.md", "The ACL rules that each feature needs.";
    protocol, "protocol.md", "Keys, values and channels on the masters, and mixing with other clients.";
    runbook, "runbook.md", "Procedures for maintenance and incidents.";
    safety, "safety.md", "The guarantees, their assumptions, and what happens when one fails.";
    settings, "settings.md", "All settings, with their defaults.";
    usage, "guide.md", "Using locks: sections, web services, errors, guards, tests.";
}

/// The samples of the guides, which the tests run.
///
/// A script that reads, and records the token:
///
/// ```lua
#[doc = include_str!("../docs/samples/guarded_get.lua")]
/// ```
///
/// A script that writes only with a token that is not outdated:
///
/// ```lua
#[doc = include_str!("../docs/samples/guarded_set.lua")]
/// ```
///
/// The same from Rust:
///
/// ```ignore
#[doc = include_str!("../docs/samples/guarded_set.rs")]
/// ```
///
/// A resource behind HTTP:
///
/// ```ignore
#[doc = include_str!("../docs/samples/guarded_put.rs")]
/// ```
///
/// A table of a database:
///
/// ```ignore
#[doc = include_str!("../docs/samples/guarded_update.rs")]
/// ```
///
/// Masters with client certificates:
///
/// ```ignore
#[doc = include_str!("../docs/samples/tls.rs")]
/// ```
pub mod samples {}
