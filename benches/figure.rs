//! What turns give, and what they come to.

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
    /// What redquorum must reach, and whether it did.
    pub bar: Option<(String, bool)>,
    pub turns: usize,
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
        let ratio = ratios.first().zip(ratios.last());
        let ratio = ratio.map(|(least, greatest)| [*least, median(&ratios), *greatest]);
        let bar = match (first.bar, ratio) {
            (Some(Bar::Value(bar)), _) => Some((value, bar, unit)),
            (Some(Bar::Ratio(bar)), Some([_, ratio, _])) => Some((ratio, bar, "×")),
            _ => None,
        };
        let failures = readings
            .iter()
            .filter_map(|reading| reading.value.clone().err());
        let bar = bar.filter(|_| subject == Subject::Redquorum);
        Self {
            name: first.name.clone(),
            subject,
            nodelay: (subject == Subject::Baseline).then_some(variant == Subject::Baseline),
            value,
            unit,
            base: first.base.as_ref().map(|(name, _)| name.clone()),
            ratio,
            bar: bar.map(|(value, bar, unit)| match first.counts {
                Counts::More(_) => (format!("≥ {bar} {unit}"), value >= bar),
                _ => (format!("≤ {bar} {unit}"), value <= bar),
            }),
            turns: readings.len(),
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
        if let Some((bar, reached)) = &self.bar {
            write!(f, " [{bar}: {}]", if *reached { "pass" } else { "MISS" })?;
        }
        if let Some(failure) = self.failures.first() {
            let failed = self.failures.len();
            let turns = self.turns;
            write!(f, " [nothing in {failed} of {turns} turns: {failure}]")?;
        }
        Ok(())
    }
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
