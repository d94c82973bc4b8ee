//! The *ledger* is a sorted set without a TTL. It shows that a server has lost its data, and on a
//! server that can evict keys it has a copy of each lock and marker. `master/scripts/ledger/`
//! writes it.
//!
//! All scores are 0, so the members are in lexical order:
//!
//! | member | meaning |
//! |---|---|
//! | `begun:<time>` | The ledger's *birth*, in Unix microseconds. No loss of data is known. |
//! | `emptied:<time>` | The birth of a ledger that may replace a lost one. |
//! | `k<length>:<key><kind><value><expiry>` | A copy. The expiry has 16 digits, in Unix milliseconds. |
//! | `t<expiry><copy>` | Each copy once more, in the order of expiry. |
//!
//! The kind is `x` for a string and its value, `s` for one share of a read lock and its token, or
//! `c` for a fencing counter and `<generation> <count>`.

use std::sync::LazyLock;
use std::time::Duration;

use super::{key, slot};

pub(crate) const BEGUN: &str = "begun:";
pub(crate) const EMPTIED: &str = "emptied:";

/// The lexical bounds that enclose all copies.
pub(crate) const COPIES: (&str, &str) = ("[k", "(l");

/// The ledger that has the birth. Unless the server is sharded, it has all copies too.
pub(crate) fn main_key(prefix: &[u8]) -> Vec<u8> {
    numbered_key(prefix, 0)
}

/// The ledger that a sharded server keeps in this slot.
pub(crate) fn key_of_slot(prefix: &[u8], slot: usize) -> Vec<u8> {
    static NUMBERS: LazyLock<Vec<usize>> = LazyLock::new(lowest_numbers);
    numbered_key(prefix, NUMBERS[slot])
}

fn numbered_key(prefix: &[u8], number: usize) -> Vec<u8> {
    key::server_stamp(prefix, &format!("ledger-{number}"))
}

/// For each slot, the lowest number whose ledger is in that slot.
fn lowest_numbers() -> Vec<usize> {
    let mut numbers = vec![None; slot::SLOTS];
    let mut missing = slot::SLOTS;
    // The checksum of each name so far. A number's name is that of its tenth, and one more digit.
    let mut sums: Vec<u16> = Vec::new();
    while missing > 0 {
        let number = sums.len();
        let start = match number / 10 {
            0 => slot::crc16(0, b"ledger-"),
            tenth => sums[tenth],
        };
        let sum = slot::crc16(start, &[b'0' + (number % 10) as u8]);
        sums.push(sum);
        let lowest = &mut numbers[usize::from(sum) % slot::SLOTS];
        missing -= usize::from(lowest.is_none());
        lowest.get_or_insert(number);
    }
    numbers.into_iter().flatten().collect()
}

pub(crate) fn is_birth(member: &[u8]) -> bool {
    let starts = |start: &str| member.starts_with(start.as_bytes());
    starts(BEGUN) || starts(EMPTIED)
}

/// The time in a birth that follows a loss of data, by the server's clock.
pub(crate) fn emptied_at(birth: &str) -> Option<Duration> {
    let micros = birth.strip_prefix(EMPTIED)?.parse().ok()?;
    Some(Duration::from_micros(micros))
}

/// About how many bytes of a server's memory a member of this length takes.
pub(crate) fn cost_of_member(length: usize) -> u64 {
    length as u64 + 115
}

/// The bounds that enclose the copies of this key.
pub(crate) fn copies_of(key: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let stem = [format!("k{}:", key.len()).as_bytes(), key].concat();
    ([b"[", &*stem].concat(), [b"(", &*stem, b"~"].concat())
}

/// The key of which this member is a copy.
pub(crate) fn copied_key(member: &[u8]) -> Option<&[u8]> {
    let mut parts = member.strip_prefix(b"k")?.splitn(2, |byte| *byte == b':');
    let length = str::from_utf8(parts.next()?).ok()?.parse().ok()?;
    parts.next()?.get(..length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slot_has_a_ledger() {
        use slot::Hashing::{FirstBraces, LastBraces};
        for slot in 0..slot::SLOTS {
            assert_eq!(FirstBraces.slot_of(&key_of_slot(b"lock:", slot)), slot);
            assert_eq!(LastBraces.slot_of(&key_of_slot(b"{a}:", slot)), slot);
        }
        let slot = FirstBraces.slot_of(b"ledger-0");
        assert_eq!(key_of_slot(b"", slot), main_key(b""));
    }

    #[test]
    fn the_key_of_a_copy_may_have_any_bytes() {
        assert_eq!(copied_key(b"k4:a:\0bxtoken"), Some(&b"a:\0b"[..]));
        assert_eq!(copied_key(b"k9:a"), None);
        assert_eq!(copied_key(b"begun:1"), None);
    }
}
