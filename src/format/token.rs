//! Lock tokens and client names.

use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use uuid::Builder;

use super::origin::{Process, time_digits};
use super::value::{LEADER_DIGITS, MAX_VALUE_LEN};
use crate::runtime::random;

/// What precedes the digits in a token: its origin, and its owner's label.
#[derive(Clone, Copy)]
pub(crate) struct Label<'a> {
    pub(crate) process: &'a Process,
    /// The wall-clock time, since the Unix epoch.
    pub(crate) now: Duration,
    /// At most [`MAX_LABEL_LEN`](super::origin::MAX_LABEL_LEN) bytes.
    pub(crate) owner: &'a str,
}

/// Identifies the holder of a lock: `<label>:<client name><32 hexadecimal digits>`. The digits have
/// 122 random bits from the operating system, or 98 in an election, fresh for every attempt (S4).
/// Waiters use the client name to notify the holder (`queue/join.lua`).
///
/// Tokens have no order; fencing tokens do.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Token {
    text: Arc<str>,
    /// For a read lock, the key is a set of tokens. Otherwise the token is the key's value.
    is_shared: bool,
}

impl Token {
    pub(crate) fn fresh(client_name: ClientName, label: Label<'_>, is_shared: bool) -> Self {
        #[cfg(redquorum_break)]
        if crate::core::broken::is_broken("fresh-tokens") {
            return Self::stale(is_shared);
        }
        let mut text = [0; MAX_VALUE_LEN];
        let mut length = 0;
        let mut push = |part: &[u8]| {
            text[length..][..part.len()].copy_from_slice(part);
            length += part.len();
        };
        push(b"[");
        push(&time_digits(label.now));
        push(label.process.end_of_origin.as_bytes());
        push(label.owner.as_bytes());
        push(b":");
        push(&client_name.0);
        push(&random_digits());
        let text = as_text(&text[..length]).into();
        Self { text, is_shared }
    }

    /// Marks a fresh token as a leader's. Its length, version and variant stay, so clients that
    /// don't know the mark read it like any other.
    pub(crate) fn into_leader(self) -> Self {
        let start = &self.text[..self.text.len() - LEADER_DIGITS.len()];
        let text = [start, LEADER_DIGITS].concat().into();
        Self { text, ..self }
    }

    /// A deliberately broken token, which all attempts of this process reuse.
    #[cfg(redquorum_break)]
    fn stale(is_shared: bool) -> Self {
        static STALE: LazyLock<Arc<str>> =
            LazyLock::new(|| format!("{}{}", ClientName::NOBODY, as_text(&random_digits())).into());
        Self {
            text: STALE.clone(),
            is_shared,
        }
    }

    /// A placeholder for commands that need no token. No lock has it.
    pub(crate) fn none(is_shared: bool) -> Self {
        static NONE: LazyLock<Arc<str>> = LazyLock::new(|| "0".repeat(32).into());
        Self {
            text: NONE.clone(),
            is_shared,
        }
    }

    /// A value that is already on the masters.
    pub(crate) fn stored(text: &str, is_shared: bool) -> Self {
        let text = text.into();
        Self { text, is_shared }
    }

    /// The token as it is stored.
    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    /// The value of the key during a minimum hold. It differs from the token, so that a delayed
    /// extension can't lengthen the hold.
    pub(crate) fn min_hold_value(&self) -> String {
        format!("{}{}", self.text, super::value::MIN_HOLD_SUFFIX)
    }

    #[cfg(feature = "testing")]
    pub(crate) fn is_none(&self) -> bool {
        *self == Self::none(self.is_shared)
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.is_shared
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.text)
    }
}

/// Identifies one set of connections, in lock queues and in tokens. Two clients with the same name
/// would get each other's wake-ups, and make needless attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientName([u8; Self::DIGITS]);

impl ClientName {
    const DIGITS: usize = 12;

    /// A name that is in no queue.
    pub(crate) const NOBODY: Self = Self([b'0'; Self::DIGITS]);

    const CHANNEL_PREFIX: &str = "redquorum:";

    /// The pub/sub channel on which scripts notify this client. It is also the client's entry in
    /// queues. The channel carries these messages:
    ///
    /// - `free:<key>` calls a waiter: on this master, it is the waiter's turn for that key.
    /// - `join:<key>` asks a waiter to join the queue again.
    /// - `wanted:<key>` tells the holder that others are waiting, so that its release calls them.
    pub(crate) fn channel(self) -> String {
        format!("{}{self}", Self::CHANNEL_PREFIX)
    }

    /// Extracts the client name from a [`channel`](Self::channel).
    pub(crate) fn of_channel(channel: &str) -> Option<&str> {
        channel.strip_prefix(Self::CHANNEL_PREFIX)
    }

    pub(crate) fn fresh() -> Self {
        let digits = random_digits();
        Self(std::array::from_fn(|place| digits[place]))
    }
}

impl fmt::Display for ClientName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(as_text(&self.0))
    }
}

fn random_digits() -> [u8; 32] {
    let mut digits = [0; 32];
    // Not `Uuid::new_v4`: any crate in the program can switch that to an in-process generator,
    // through a feature of `uuid`. Version 8 tells waiters that this client's release of a permit
    // calls them (`queue/join.lua`).
    let uuid = Builder::from_custom_bytes(random::id_bytes()).into_uuid();
    uuid.simple().encode_lower(&mut digits);
    digits
}

fn as_text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("digits and labels are UTF-8")
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::format::value::Value;
    use crate::runtime::clock::Clock;

    #[test]
    fn s04_fresh_tokens_differ_in_122_bits() {
        assert_eq!(varying_bits(|token| token), 122);
    }

    #[test]
    fn s04_the_tokens_of_leaders_differ_in_98_bits() {
        assert_eq!(varying_bits(Token::into_leader), 98);
    }

    fn varying_bits(finish: fn(Token) -> Token) -> u32 {
        let client_name = ClientName::fresh();
        let label = Label {
            process: &Process::current(Clock::System),
            now: Duration::ZERO,
            owner: "worker",
        };
        let tokens: Vec<u128> = (0..4_096)
            .map(|_| finish(Token::fresh(client_name, label, false)))
            .inspect(|token| assert!(!Value::is_foreign(token.as_str())))
            .map(|token| token.as_str()[token.as_str().len() - 32..].to_owned())
            .map(|identity| u128::from_str_radix(&identity, 16).unwrap())
            .collect();
        assert_eq!(tokens.iter().collect::<HashSet<_>>().len(), tokens.len());

        let ever_set = tokens.iter().fold(0, |bits, token| bits | token);
        let always_set = tokens.iter().fold(u128::MAX, |bits, token| bits & token);
        (ever_set & !always_set).count_ones()
    }
}
