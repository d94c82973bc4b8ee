//! Parses RESP3 pushes: invalidations from `CLIENT TRACKING`, and published messages.

use ::redis::{PushInfo, PushKind, Value};

/// Whether the push reports `FLUSHDB` or `FLUSHALL`. It does not say of which database.
pub(crate) fn is_flush(push: &PushInfo) -> bool {
    push.kind == PushKind::Invalidate && changed_keys(push).is_none()
}

/// The keys in an invalidation push; `None` if all keys may have changed.
pub(crate) fn changed_keys(push: &PushInfo) -> Option<impl Iterator<Item = &[u8]>> {
    let Some(Value::Array(keys)) = push.data.first() else {
        return None;
    };
    Some(keys.iter().filter_map(|key| match key {
        Value::BulkString(key) => Some(&**key),
        _ => None,
    }))
}

/// Splits a published message, `<kind>:<key>`, into its kind and the key.
pub(crate) fn parse_message(push: &PushInfo) -> (&[u8], &[u8]) {
    let text = match push.data.get(1) {
        Some(Value::BulkString(text)) => text.as_slice(),
        _ => &[],
    };
    let colon = text.iter().position(|byte| *byte == b':');
    colon.map_or((text, &[]), |colon| (&text[..colon], &text[colon + 1..]))
}
