//! Formats durations for messages.

use std::fmt;
use std::time::Duration;

/// Displays a duration to about two digits, as in `250 ms`, `1.5 s`, `15 s` and `3 min`. Only zero
/// is shown as `0 s`.
pub(crate) struct Rounded(pub(crate) Duration);

impl fmt::Display for Rounded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs_f64();
        let (number, unit) = match seconds {
            0.0 => (0.0, "s"),
            ..0.9995 => ((seconds * 1e3).round().max(1.0), "ms"),
            ..10.0 => ((seconds * 10.0).round() / 10.0, "s"),
            ..120.0 => (seconds.round(), "s"),
            ..7_200.0 => ((seconds / 60.0).round(), "min"),
            _ => ((seconds / 3_600.0).round(), "h"),
        };
        write!(f, "{number} {unit}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_about_two_digits() {
        for (micros, shown) in [
            (0, "0 s"),
            (1, "1 ms"),
            (102_062, "102 ms"),
            (999_900, "1 s"),
            (1_002_647, "1 s"),
            (1_460_000, "1.5 s"),
            (9_990_000, "10 s"),
            (15_400_000, "15 s"),
            (3_600_000_000, "60 min"),
            (86_400_000_000, "24 h"),
        ] {
            assert_eq!(Rounded(Duration::from_micros(micros)).to_string(), shown);
        }
    }
}
