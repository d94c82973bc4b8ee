//! The manual: the pages of `docs/`, and the changelog.
//!
//! Start with the [README](crate::guide::readme) and the [short tutorial](crate::guide::tutorial),
//! then copy one of the [recipes](crate::guide::jobs), and go through the [production
//! checklist](crate::guide::production). To replace an existing lock, follow
//! [Porting](crate::guide::migrating). The other pages are for looking things up.

pub mod runtime;

/// Makes a module of each page. A page's link references lead to files. The definitions of
/// `guide/links.md` come first, so in rustdoc the same references lead to the modules. A new
/// reference to a page or a section needs a line there.
macro_rules! pages {
    ($($name:ident, $file:literal, $summary:literal $(, $appendix:expr)*;)+) => {$(
        #[doc = $summary]
        #[doc = ""]
        #[doc = include_str!("guide/links.md")]
        #[doc = ""]
        #[doc = include_str!(concat!("../", $file))]
        $(#[doc = $appendix])*
        pub mod $name {}
    )+};
}

pages! {
    // rustdoc copies no image files, so the chart is inlined below the page.
    benchmarks, "docs/benchmarks.md", "Measured speed, other libraries, and when to use etcd or PostgreSQL instead.",
        "\n## Chart of free locks\n\n<style>img[src='throughput.svg'] { display: none }</style>\n",
        concat!("<div>\n", include_str!("../docs/throughput.svg"), "</div>");
    changelog, "CHANGELOG.md", "What this release changes, and how to upgrade.";
    cli, "docs/cli.md", "The `redquorum` command, which runs programs under locks.";
    fencing, "docs/fencing.md", "Tokens with which a store rejects the late writes of former holders.";
    jobs, "docs/jobs.md", "Recipes: a checkout, a scheduled job, and a worker with a leader.";
    migrating, "docs/migrating.md", "Porting a hand-written `SET NX` or rslock, and rolling the port out.";
    monitoring, "docs/monitoring.md", "Alerts, metrics and logs.";
    operations, "docs/operations.md", "Deploying the masters.";
    production, "docs/production.md", "A checklist for servers, clients and monitoring.";
    readme, "README.md", "The first lock, the features and limits, and the table of pages.";
    runbook, "docs/runbook.md", "Procedures for restarts, switchovers, changes of masters, and backups.";
    safety, "docs/safety.md", "The guarantees, their assumptions, and what happens when one fails.";
    servers, "docs/servers.md", "The limits of hosted and Redis-compatible servers, and the ACL rules that each feature needs.";
    settings, "docs/settings.md", "All settings, with their defaults.";
    specification, "docs/specification.md", "The exact rules of safety and progress, the protocol, and what the masters store.";
    troubleshooting, "docs/troubleshooting.md", "The most common messages, and what to do about each.";
    tutorial, "docs/tutorial.md", "How a lock works, and the terms. Start here.";
    usage, "docs/guide.md", "Kinds of lock, guards, errors, shutdown, running something once, hand-over, listing locks, and tests.";
}

/// The samples of the guides, which the tests run.
///
/// # `behind_trait.rs`
///
/// A guard behind a trait, with the TTL and the wait as parameters:
///
/// ```ignore
#[doc = include_str!("../docs/samples/ports/behind_trait.rs")]
/// ```
///
/// # `guarded_get.lua`
///
/// A script that reads, and records the token:
///
/// ```lua
#[doc = include_str!("../docs/samples/guarded_get.lua")]
/// ```
///
/// # `guarded_set.lua`
///
/// A script that writes only with a token that is not outdated:
///
/// ```lua
#[doc = include_str!("../docs/samples/guarded_set.lua")]
/// ```
///
/// # `guarded_set.rs`
///
/// The same from Rust:
///
/// ```ignore
#[doc = include_str!("../docs/samples/guarded_set.rs")]
/// ```
///
/// # `guarded_put.rs`
///
/// A store behind HTTP:
///
/// ```ignore
#[doc = include_str!("../docs/samples/guarded_put.rs")]
/// ```
///
/// # `guarded_update.rs`
///
/// The statements of `stock.sql` from Rust:
///
/// ```ignore
#[doc = include_str!("../docs/samples/guarded_update.rs")]
/// ```
///
/// # `handshake-time.sh`
///
/// Measuring a server's time for one handshake:
///
/// ```sh
#[doc = include_str!("../docs/samples/handshake-time.sh")]
/// ```
///
/// # `haproxy.cfg`
///
/// haproxy in front of a primary and its replicas:
///
/// ```text
#[doc = include_str!("../docs/samples/haproxy.cfg")]
/// ```
///
/// # `lease.rs`
///
/// A lock that is renewed until its guard is dropped:
///
/// ```
#[doc = include_str!("../docs/samples/ports/lease.rs")]
/// ```
///
/// # `own_server.rs`
///
/// A test that starts its own server:
///
/// ```ignore
#[doc = include_str!("../examples/own_server.rs")]
/// ```
///
/// # `stock.sql`
///
/// A table that refuses outdated tokens:
///
/// ```sql
#[doc = include_str!("../docs/samples/stock.sql")]
/// ```
///
/// # `stoppable.rs`
///
/// Work that is stopped if its lock is lost:
///
/// ```
#[doc = include_str!("../docs/samples/ports/stoppable.rs")]
/// ```
///
/// # `textbook.rs`
///
/// The classic Redlock, with each of its settings:
///
/// ```ignore
#[doc = include_str!("../examples/textbook.rs")]
/// ```
///
/// # `tls.rs`
///
/// Masters with client certificates:
///
/// ```ignore
#[doc = include_str!("../docs/samples/tls.rs")]
/// ```
///
/// # `worker.service`
///
/// A systemd unit for a daemon under `redquorum run`:
///
/// ```ini
#[doc = include_str!("../docs/samples/worker.service")]
/// ```
pub mod samples {}
