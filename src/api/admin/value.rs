//! Tells the values of locks from an application's other data.

use super::HolderState;

/// The parts of `[owner:][process]uuid[-kept|-ticket]`.
pub(super) struct Value<'a> {
    pub(super) owner: Option<&'a str>,
    pub(super) process: Option<&'a str>,
    pub(super) state: HolderState,
}

impl<'a> Value<'a> {
    /// `None` unless some version of this library could have written the text.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (owner, rest) = match text.split_once(':') {
            Some((owner, rest)) => (Some(owner), rest),
            None => (None, text),
        };
        let (digits, state) = match rest.split_once('-') {
            None => (rest, HolderState::Held),
            Some((digits, "kept")) => (digits, HolderState::MinHold),
            Some((digits, "ticket")) => (digits, HolderState::Detached),
            Some(_) => return None,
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

    /// Whether it is a bare UUID. The first release used those as tokens, but applications store them too.
    pub(super) fn is_ambiguous(&self) -> bool {
        self.process.is_none() && self.state == HolderState::Held
    }
}
