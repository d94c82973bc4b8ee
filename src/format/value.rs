//! Distinguishes lock values from an application's other data.

use std::time::Duration;

pub(super) const MIN_HOLD: &str = "-kept";
pub(super) const TICKET: &str = "-ticket";

/// A longer string is no lock of any library.
pub(crate) const LONGEST: usize = 256;

/// The earliest time that a mark can hold, in 2001.
pub(crate) const EARLIEST_MARK: Duration = Duration::from_secs(1_000_000_000);

/// What a lock's value stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Held,
    MinHold,
    Detached,
}

/// The time in a [mark](super::key::mark): Unix microseconds, which have 16 digits from 2001 to 2286.
pub(crate) fn mark_time(value: &[u8]) -> Option<Duration> {
    let micros: u64 = str::from_utf8(value).ok()?.parse().ok()?;
    // `parse` also accepts a sign and leading zeros.
    let is_mark = value.len() == 16 && micros.checked_ilog10() == Some(15);
    is_mark.then(|| Duration::from_micros(micros))
}

/// The parts of `[owner:][process]uuid[-kept|-ticket]`. The owner may contain colons.
pub(crate) struct Value<'a> {
    pub(crate) owner: Option<&'a str>,
    pub(crate) process: Option<&'a str>,
    pub(crate) state: State,
}

impl<'a> Value<'a> {
    /// `None` unless some version of this library could have written the text.
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let (owner, rest) = match text.rsplit_once(':') {
            Some((owner, rest)) => (Some(owner), rest),
            None => (None, text),
        };
        let (digits, suffix) = rest.split_at(rest.find('-').unwrap_or(rest.len()));
        let state = match suffix {
            _ if text.len() > LONGEST => return None,
            "" => State::Held,
            MIN_HOLD => State::MinHold,
            TICKET => State::Detached,
            _ => return None,
        };
        if !digits
            .bytes()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
        {
            return None;
        }
        let (process, uuid) = match digits.len() {
            32 if owner.is_none() => (None, digits),
            44 => (Some(&digits[..12]), &digits[12..]),
            _ => return None,
        };
        let is_uuid = "48".contains(&uuid[12..13]) && "89ab".contains(&uuid[16..17]);
        is_uuid.then_some(Self {
            owner,
            process,
            state,
        })
    }

    /// Whether this is the value of a committed marker.
    pub(crate) fn is_committed(bytes: &[u8]) -> bool {
        let value = str::from_utf8(bytes).ok().and_then(Value::parse);
        value.is_some_and(|value| value.state == State::MinHold)
    }

    /// Whether another library or an application may have written the text. It must not be displayed then.
    pub(crate) fn is_foreign(text: &str) -> bool {
        Value::parse(text).is_none_or(|value| value.is_ambiguous())
    }

    /// Whether it is a bare UUID. The first release used those as tokens, but applications store them too.
    pub(crate) fn is_ambiguous(&self) -> bool {
        self.process.is_none() && self.state == State::Held
    }
}
