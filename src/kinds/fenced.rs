//! The fenced lock: an exclusive lock whose acquisitions the masters count (S16).

use super::exclusive::Exclusive;
use crate::error::InvalidRequest;
use crate::lease::target::Target;
use crate::master::{Action, Ask};

pub(crate) fn fenced(target: Target<'_>) -> Result<Exclusive<'_>, InvalidRequest> {
    let ttl = target.terms.ttl();
    let life = target.masters.settings.counter_life(ttl)?;
    let take = Action::TakeFenced(Ask { ttl, life });
    Ok(Exclusive { target, take })
}
