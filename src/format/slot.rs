//! The hash slot of a key, which decides its shard in a cluster or behind a sharding proxy.

use crate::core::hash_tag;

pub(crate) const SLOTS: usize = 16_384;

/// Which part of a key with braces a sharded server takes for its hash tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hashing {
    /// The text in the first pair of braces, as in Redis Cluster.
    FirstBraces,
    /// The text in the last pair, as under the standard hashing policy of Redis Software.
    LastBraces,
}

impl Hashing {
    pub(crate) fn slot_of(self, key: &[u8]) -> usize {
        let tag = match self {
            Self::FirstBraces => hash_tag(key),
            Self::LastBraces => text_in_last_braces(key),
        };
        usize::from(crc16(0, tag.unwrap_or(key))) % SLOTS
    }
}

fn text_in_last_braces(key: &[u8]) -> Option<&[u8]> {
    let key = &key[..key.iter().rposition(|byte| *byte == b'}')?];
    Some(&key[key.iter().rposition(|byte| *byte == b'{')? + 1..])
}

/// Continues the checksum `start` with more text (CRC-16/XMODEM).
pub(super) fn crc16(start: u16, text: &[u8]) -> u16 {
    text.iter().fold(start, |sum, byte| {
        (0..8).fold(sum ^ u16::from(*byte) << 8, |sum, _| match sum >> 15 {
            0 => sum << 1,
            _ => sum << 1 ^ 0x1021,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_of_redis() {
        let of_key = |key: &[u8]| Hashing::FirstBraces.slot_of(key);
        assert_eq!(Hashing::LastBraces.slot_of(b"a{b}c{foo}d"), 12_182);
        assert_eq!(crc16(0, b"123456789"), 0x31c3);
        assert_eq!(of_key(b"foo"), 12_182);
        assert_eq!(of_key(b"a{foo}{b}"), 12_182);
        assert_ne!(of_key(b"{}{foo}"), 12_182);
    }
}
