//! Knows whether a request is polled inside a *section*, the user's code under a lock. A drain lets
//! sections finish, so it must admit their requests for further locks.

use std::cell::RefCell;
use std::ptr;

use super::activity::Activity;

thread_local! {
    /// The sections that this thread is polling, the innermost last.
    static POLLED: RefCell<Vec<PolledSection>> = const { RefCell::new(Vec::new()) };
}

struct PolledSection {
    /// Identifies the section's client. The pointer is only compared.
    activity: *const Activity,
    /// A shutdown has refused one of the section's requests during this poll.
    was_refused: bool,
}

/// Calls `poll`, which polls a section of this client. Also returns whether a shutdown has refused
/// one of the section's requests meanwhile.
pub(crate) fn poll_inside<T>(activity: &Activity, poll: impl FnOnce() -> T) -> (T, bool) {
    /// Removes the section even if it panics.
    struct Leave;

    impl Drop for Leave {
        fn drop(&mut self) {
            with_polled(Vec::pop);
        }
    }

    let section = PolledSection {
        activity,
        was_refused: false,
    };
    with_polled(|polled| polled.push(section));
    let _leave = Leave;
    let output = poll();
    let was_refused = with_innermost(activity, |section| section.was_refused);
    (output, was_refused == Some(true))
}

/// Whether the caller is polled inside a section of this client.
pub(crate) fn is_inside(activity: &Activity) -> bool {
    with_innermost(activity, |_| ()).is_some()
}

/// Tells the caller's section, if it is in one, that a shutdown has refused its request.
pub(crate) fn record_refusal(activity: &Activity) {
    with_innermost(activity, |section| section.was_refused = true);
}

fn with_innermost<T>(
    activity: &Activity,
    apply: impl FnOnce(&mut PolledSection) -> T,
) -> Option<T> {
    let is_own = |section: &&mut PolledSection| ptr::eq(section.activity, activity);
    with_polled(|polled| polled.iter_mut().rfind(is_own).map(apply))?
}

/// Returns `None` if the thread is ending, and has dropped the list.
fn with_polled<T>(apply: impl FnOnce(&mut Vec<PolledSection>) -> T) -> Option<T> {
    let applied = POLLED.try_with(|polled| apply(&mut polled.borrow_mut()));
    applied.ok()
}
