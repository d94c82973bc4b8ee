//! How long an attempt waits for replies. `wait` is what was left of the request's wait when the
//! attempt began. Both results count from now.

use std::time::Duration;

use crate::core::Terms;
use crate::round::replies::Replies;

/// How long to wait for votes. The end of the request's wait shortens this, but not below the short
/// timeout. It never outlasts the validity.
pub(super) fn vote_timeout(replies: &Replies, terms: &Terms, wait: Duration) -> Duration {
    let elapsed = replies.elapsed();
    let wait_left = wait.saturating_sub(elapsed);
    let validity_left = terms.window().saturating_sub(elapsed);
    let settings = &replies.masters().settings;
    settings
        .long_timeout(terms.ttl().as_duration())
        .min(wait_left)
        .max(replies.short_timeout())
        .min(validity_left)
}

/// How long to wait for the tie-breaker once the votes are counted. Its reply matters only for
/// progress, so it may cost no more than the rest of the round's timeout, or half of the validity.
pub(super) fn tie_breaker_timeout(replies: &Replies, terms: &Terms, wait: Duration) -> Duration {
    let from_start = replies
        .masters()
        .long_timeout(terms.ttl().as_duration())
        .min(wait)
        .max(replies.short_timeout())
        .min(terms.window() / 2);
    from_start.saturating_sub(replies.elapsed())
}
