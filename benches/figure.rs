//! What turns give, and what they come to.
//!
//! A bar is missed if at most n/2 − √n of n turns reach it. A figure that is really at its bar then
//! misses in about 3 % of runs. A row that falls short gets at least five turns. One turn is enough
//! for a miss if it ends in an error, or exceeds a bar of zero, as for lost locks.

use std::fmt;

use serde::Serialize;

use crate::subject::Subject;

/// One number that a subject gave in a turn.
#[derive(Clone, Debug)]
pub struct Reading {
    name: String,
    counts: Counts,
    /// Or why there is none.
    value: Result<f64, String>,
    /// What it is compared with, by name.
    base: Option<(String, f64)>,
    bar: Option<Bar>,
}

/// Which turn counts, and what numbers are in.
#[derive(Clone, Copy, Debug)]
pub enum Counts {
    /// The median, and less is better.
    Less(&'static str),
    /// The median, and more is better.
    More(&'static str),
    /// The worst turn, and less is better. Ratios are medians nevertheless.
    Worst(&'static str),
}

/// What redquorum must reach. The others are there to compare with.
#[derive(Clone, Copy, Debug)]
pub enum Bar {
    Value(f64),
    Ratio(f64),
}

impl Reading {
    pub fn new(name: impl Into<String>, counts: Counts, value: Result<f64, String>) -> Self {
        Self {
            name: name.into(),
            counts,
            value,
            base: None,
            bar: None,
        }
    }

    pub fn bar(mut self, bar: impl Into<Option<Bar>>) -> Self {
        self.bar = bar.into();
        self
    }

    /// Compares it with another of the same turn, unless it is compared with one already.
    pub fn compare(&mut self, name: impl ToString, other: &Self) {
        let base = (name.to_string(), other.number());
        self.base.get_or_insert(base);
    }

    /// A turn that gave nothing is as bad as can be.
    fn number(&self) -> f64 {
        let worst = match self.counts {
            Counts::More(_) => 0.0,
            Counts::Less(_) | Counts::Worst(_) => f64::INFINITY,
        };
        self.value.as_ref().copied().unwrap_or(worst)
    }
}

/// The readings of all turns of a subject. In JSON, what is no finite number is `null`.
#[derive(Clone, Debug, Serialize)]
pub struct Figure {
    pub name: String,
    pub subject: Subject,
    /// Of the baseline: the `nodelay` setting that gave the better figure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodelay: Option<bool>,
    pub value: f64,
    pub unit: &'static str,
    /// What ratios are to, if there was something to compare with.
    pub base: Option<String>,
    /// The least, the median and the greatest of the ratios, which are formed within the turns.
    pub ratio: Option<[f64; 3]>,
    /// What redquorum must reach, and whether the figure did.
    pub bar: Option<(String, bool)>,
    /// Whether the bar is missed beyond the spread of the turns. Only this fails `--check`.
    pub is_missed: bool,
    pub turns: usize,
    /// How many of the turns fell short of the bar.
    pub turns_short: usize,
    /// Why turns gave nothing.
    pub failures: Vec<String>,
}

impl Figure {
    /// The readings are those of one of the subject's [variants](Subject::variants).
    pub(crate) fn new(subject: Subject, variant: Subject, readings: &[Reading]) -> Self {
        let first = &readings[0];
        let (unit, value) = summary(readings);
        let ratio = |reading: &Reading| Some(reading.number() / reading.base.as_ref()?.1);
        let ratios = sorted(readings.iter().filter_map(ratio));
        let range = ratios.first().zip(ratios.last());
        let values = sorted(readings.iter().map(Reading::number));
        let bar = match first.bar.filter(|_| subject == Subject::Redquorum) {
            Some(Bar::Value(bar)) => Some((bar, unit, value, &values)),
            Some(Bar::Ratio(bar)) if first.base.is_some() => {
                Some((bar, "×", median(&ratios), &ratios))
            }
            _ => None,
        };
        let (sign, reaches): (_, fn(&f64, &f64) -> bool) = match first.counts {
            Counts::More(_) => ("≥", f64::ge),
            Counts::Less(_) | Counts::Worst(_) => ("≤", f64::le),
        };
        let turns = readings.len();
        let turns_reached = bar.map_or(turns, |(bar, .., of_turns)| {
            of_turns.iter().filter(|turn| reaches(turn, &bar)).count()
        });
        let failures = readings
            .iter()
            .filter_map(|reading| reading.value.clone().err());
        // Noise excuses neither a turn that fails, nor an event that a bar of zero forbids, such as
        // a lost lock.
        let has_forbidden_event = match bar {
            Some((0.0, ..)) => turns_reached < turns,
            Some(_) => readings.iter().any(|reading| reading.value.is_err()),
            None => false,
        };
        Self {
            name: first.name.clone(),
            subject,
            nodelay: (subject == Subject::Baseline).then_some(variant == Subject::Baseline),
            value,
            unit,
            base: first.base.as_ref().map(|(name, _)| name.clone()),
            ratio: range.map(|(least, greatest)| [*least, median(&ratios), *greatest]),
            bar: bar.map(|(bar, unit, figure, _)| {
                (format!("{sign} {bar} {unit}"), reaches(&figure, &bar))
            }),
            is_missed: has_forbidden_event || is_missed_beyond_spread(turns_reached, turns),
            turns,
            turns_short: turns - turns_reached,
            failures: failures.collect(),
        }
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        let subject = self.subject.to_string();
        write!(f, "  {name:<24} {subject:<22} {:>10.3} ", self.value)?;
        write!(f, "{}", self.unit)?;
        if let (Some(base), Some([least, ratio, greatest])) = (&self.base, self.ratio) {
            write!(f, ", {ratio:.2} × {base} ({least:.2}–{greatest:.2})")?;
        }
        if let Some(nodelay) = self.nodelay {
            write!(f, " [nodelay {}]", if nodelay { "on" } else { "off" })?;
        }
        let turns = self.turns;
        if let Some((bar, reached)) = &self.bar {
            let short = format!("{} of {turns} turns", self.turns_short);
            match (self.is_missed, reached) {
                (true, _) => write!(f, " [{bar}: MISS in {short}]")?,
                (false, false) => write!(f, " [{bar}: not reached in {short}, within the spread]")?,
                (false, true) => write!(f, " [{bar}: pass]")?,
            }
        }
        if let Some(failure) = self.failures.first() {
            let failed = self.failures.len();
            write!(f, " [nothing in {failed} of {turns} turns: {failure}]")?;
        }
        Ok(())
    }
}

/// The fewest turns that can show a miss beyond the spread. If each turn has an even chance to reach
/// a bar, five turns all fall short of it in 3 % of runs.
pub(crate) const TURNS_FOR_A_MISS: usize = 5;

/// The sign test. If the true median is exactly at the bar, half of the turns are expected to reach
/// it, with a standard deviation of √turns / 2. A bar is missed if the count is two standard
/// deviations lower, or zero. Then the median's confidence interval of about 95 % is on the wrong side.
fn is_missed_beyond_spread(turns_reached: usize, turns: usize) -> bool {
    let turns = turns as f64;
    turns_reached == 0 || turns_reached as f64 <= turns / 2.0 - turns.sqrt()
}

/// The unit of these turns, and the value that counts.
fn summary(readings: &[Reading]) -> (&'static str, f64) {
    let values = sorted(readings.iter().map(Reading::number));
    match readings[0].counts {
        Counts::Less(unit) | Counts::More(unit) => (unit, median(&values)),
        Counts::Worst(unit) => (unit, values[values.len() - 1]),
    }
}

/// Orders the turns of several variants: the lower, the better their figure.
pub(crate) fn cost(readings: &[Reading]) -> f64 {
    let (_, value) = summary(readings);
    match readings[0].counts {
        Counts::More(_) => -value,
        Counts::Less(_) | Counts::Worst(_) => value,
    }
}

/// Without what is no number, such as the ratio of two that gave nothing.
pub fn sorted(numbers: impl IntoIterator<Item = f64>) -> Vec<f64> {
    let numbers = numbers.into_iter().filter(|number| !number.is_nan());
    let mut numbers: Vec<f64> = numbers.collect();
    numbers.sort_by(f64::total_cmp);
    numbers
}

pub fn median(sorted: &[f64]) -> f64 {
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::rng::Rng;

    /// The figure of turns that have these ratios to the release's rate.
    fn figure(ratios: impl IntoIterator<Item = f64>) -> Figure {
        let rate = |rate| Reading::new("rate", Counts::More("/s"), Ok(rate));
        let turn = |ratio| {
            let mut reading = rate(ratio).bar(Bar::Ratio(0.95));
            reading.compare(Subject::Released, &rate(1.0));
            reading
        };
        let turns = Vec::from_iter(ratios.into_iter().map(turn));
        Figure::new(Subject::Redquorum, Subject::Redquorum, &turns)
    }

    /// A factor with a standard deviation of 10 %. One in ten is also halved or doubled.
    fn noise(rng: &mut Rng) -> f64 {
        let normal = (0..12)
            .map(|_| rng.below(1001) as f64 / 1e3 - 0.5)
            .sum::<f64>();
        (1.0 + 0.1 * normal) * rng.weighted(&[(1.0, 18), (0.5, 1), (2.0, 1)])
    }

    #[test]
    fn noise_neither_hides_a_slowdown_of_a_fifth_nor_invents_one() {
        let mut rng = Rng::of(1);
        for (turns, least) in [(21, 980), (55, 1000)] {
            let mut misses_in_1000_runs = |ratio: f64| {
                let runs = (0..1000).map(|_| figure((0..turns).map(|_| ratio * noise(&mut rng))));
                runs.filter(|figure| figure.is_missed).count()
            };
            assert!(misses_in_1000_runs(0.8) >= least, "{turns} turns");
            assert_eq!(misses_in_1000_runs(1.0), 0, "{turns} turns");
        }
    }

    #[test]
    fn a_miss_within_the_spread_is_shown_as_such() {
        for (short, verdict) in [
            (10, "pass]"),
            (15, "not reached in 15 of 21 turns, within the spread]"),
            (16, "MISS in 16 of 21 turns]"),
        ] {
            let figure = figure((0..21).map(|turn| if turn < short { 0.9 } else { 1.0 }));
            assert!(figure.to_string().ends_with(verdict), "{figure}");
        }
    }
}
