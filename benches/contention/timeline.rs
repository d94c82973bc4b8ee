//! Who had the lock when. Moments are in seconds, times in milliseconds.

use std::collections::HashMap;

use redquorum_benches::Bar::{Ratio, Value};
use redquorum_benches::Counts::{More, Worst};
use redquorum_benches::{Reading, sorted};

use crate::contender::Tenure;

/// What came of one contest.
pub struct Timeline {
    /// In the order of the grants.
    tenures: Vec<Tenure>,
    /// What rates are of.
    from: f64,
    until: f64,
}

impl Timeline {
    /// Panics if two had the lock at once.
    pub fn new(mut tenures: Vec<Tenure>, from: f64, until: f64) -> Self {
        let granted = |tenure: &Tenure| tenure.granted.unwrap_or(f64::INFINITY);
        tenures.sort_by(|one, other| granted(one).total_cmp(&granted(other)));
        for pair in tenures.windows(2) {
            assert!(pair[0].left <= granted(&pair[1]), "both had it: {pair:?}");
        }
        Self {
            tenures,
            from,
            until,
        }
    }

    /// With the least ratio of the rate, the longest wait, and most : least served as bars.
    pub fn readings(&self, [rate, wait, served]: [Option<f64>; 3]) -> Vec<Reading> {
        vec![
            Reading::new("changes of owner", More("/s"), Ok(self.changes())).bar(rate.map(Ratio)),
            self.longest_wait().bar(wait.map(Value)),
            Reading::new(
                "most : least served",
                Worst(": 1"),
                Ok(self.most_to_least()),
            )
            .bar(served.map(Value)),
        ]
    }

    /// A second. A task that has the lock again and again says little about waiting.
    fn changes(&self) -> f64 {
        let changes = self.tenures.windows(2).filter(|pair| {
            pair[1].granted.is_some_and(|at| at >= self.from) && pair[0].owner != pair[1].owner
        });
        changes.count() as f64 / (self.until - self.from)
    }

    /// Grants a second, whoever had the lock before.
    pub fn grants(&self) -> Reading {
        let grants = self.tenures.iter().filter_map(|tenure| tenure.granted);
        let rate = grants.filter(|at| *at >= self.from).count() as f64 / (self.until - self.from);
        Reading::new("grants", More("/s"), Ok(rate))
    }

    pub fn longest_wait(&self) -> Reading {
        let longest = self.waits().last().copied().unwrap_or_default();
        Reading::new("longest wait", Worst("ms"), Ok(longest))
    }

    /// The grants of the least served process, in relation to an equal share.
    pub fn least_share(&self) -> Reading {
        let mut served = HashMap::new();
        for tenure in &self.tenures {
            *served.entry(tenure.owner.0).or_default() += f64::from(tenure.granted.is_some());
        }
        let served = sorted(served.into_values());
        let share = served[0] * served.len() as f64 / served.iter().sum::<f64>();
        Reading::new(
            "least share of a process",
            More("of an equal one"),
            Ok(share),
        )
    }

    /// From each release to the next grant, the shortest first.
    pub fn gaps(&self) -> Vec<f64> {
        let pairs = self.tenures.windows(2);
        sorted(pairs.filter_map(|pair| Some((pair[1].granted? - pair[0].left) * 1e3)))
    }

    /// From each request to its grant, or to the end, the shortest first.
    pub fn waits(&self) -> Vec<f64> {
        let wait = |tenure: &Tenure| tenure.granted.unwrap_or(self.until) - tenure.asked;
        sorted(self.tenures.iter().map(|tenure| wait(tenure) * 1e3))
    }

    fn most_to_least(&self) -> f64 {
        let mut served = HashMap::new();
        for tenure in &self.tenures {
            *served.entry(tenure.owner).or_default() += f64::from(tenure.granted.is_some());
        }
        let served = sorted(served.into_values());
        served[served.len() - 1] / served[0]
    }
}
