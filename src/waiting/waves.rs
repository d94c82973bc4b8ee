//! Chooses how many requests [admission control](super::admission) lets in next. There is no I/O.

use std::time::Duration;

/// The commands of a sudden burst have no age yet. So this many unanswered commands close the gate
/// too, as do this many active requests. No wave is larger.
pub(super) const LARGEST_WAVE: usize = 1_024;

/// A path that has become slow stays so however small the wave is. So a slow wave still grows if its
/// lag is within this factor of the best recent slow wave.
const SIMILAR_LAG: f64 = 1.05;

/// The lag of that best wave is raised by this factor after each slow wave, so that it is forgotten.
const AGEING: f64 = 1.01;

pub(super) struct Waves {
    size: usize,
    /// The lag at which the masters are behind. A wave with half of it is *slow*.
    behind_after: Duration,
    best_slow_lag: Duration,
}

impl Waves {
    pub(super) fn new(behind_after: Duration) -> Self {
        Self {
            size: LARGEST_WAVE,
            behind_after,
            best_slow_lag: behind_after,
        }
    }

    /// `lag` is the highest during the last wave. The shortest round trip, `distance`, is not due
    /// to load, so the size depends on how much of the remaining headroom the wave has used.
    pub(super) fn next_size(&mut self, lag: Duration, distance: Duration) -> usize {
        if lag >= self.behind_after / 2 {
            self.best_slow_lag = lag.min(self.best_slow_lag.mul_f64(AGEING));
        }
        let headroom = self.behind_after.saturating_sub(distance);
        let size = if lag >= self.behind_after {
            1
        } else if lag < distance + headroom / 4 {
            2 * self.size
        } else if lag < distance + headroom / 2 || lag < self.best_slow_lag.mul_f64(SIMILAR_LAG) {
            self.size + self.size.div_ceil(4)
        } else if lag < distance + headroom * 3 / 4 {
            self.size
        } else {
            self.size.div_ceil(2)
        };
        self.size = size.min(LARGEST_WAVE);
        self.size
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p5_the_size_of_a_wave_follows_the_lag() {
        let ms = Duration::from_millis;
        for (case, distance, lags, sizes) in [
            ("fast", 0, [1_000, 249, 249, 249], [1, 2, 4, 8]),
            ("loaded", 0, [1_000, 250, 499, 499], [1, 2, 3, 4]),
            ("far", 400, [1_000, 549, 549, 549], [1, 2, 4, 8]),
            ("always slow", 0, [1_000, 900, 900, 940], [1, 2, 3, 4]),
            ("slower", 0, [500, 749, 750, 749], [1_024, 1_024, 512, 512]),
            ("behind", 0, [0, 0, 1_000, 5_000], [1_024, 1_024, 1, 1]),
        ] {
            let mut waves = Waves::new(ms(1_000));
            let found = lags.map(|lag| waves.next_size(ms(lag), ms(distance)));
            assert_eq!(found, sizes, "{case}");
        }
    }
}
