//! The hash slot of a key, which decides its shard in a cluster or behind a sharding proxy.

use crate::core::hash_tag;

pub(crate) const SLOTS: usize = 16_384;

pub(crate) fn of_key(key: &[u8]) -> usize {
    usize::from(crc16(0, hash_tag(key).unwrap_or(key))) % SLOTS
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
        assert_eq!(crc16(0, b"123456789"), 0x31c3);
        assert_eq!(of_key(b"foo"), 12_182);
        assert_eq!(of_key(b"a{foo}{b}"), 12_182);
        assert_ne!(of_key(b"{}{foo}"), 12_182);
    }
}
