//! Who is measured when.

use std::collections::HashMap;

use crate::figure::{Figure, Reading, TURNS_FOR_A_MISS, cost};
use crate::program::Options;
use crate::subject::Subject;

/// The readings of each turn, by variant.
type Turns = HashMap<Subject, Vec<Vec<Reading>>>;

/// Subjects take turns, so that the machine's noise hits them alike. Every other turn goes
/// backwards, so that what a subject leaves behind is not always left to the same one. The others
/// are compared with the first.
///
/// Each [variant](Subject::variants) of a subject has its own turns, and each figure is that of the
/// better variant. It is chosen after all turns: the better one of each turn would turn noise into
/// speed.
///
/// If a figure falls short of its bar in fewer than [`TURNS_FOR_A_MISS`] turns, the remaining ones are added.
pub async fn take_turns(
    subjects: &[Subject],
    options: &Options,
    mut measure: impl AsyncFnMut(Subject) -> Vec<Reading>,
) -> Vec<Figure> {
    let is_wanted = |subject: &Subject| options.only.is_none_or(|only| only == *subject);
    let subjects: Vec<Subject> = subjects.iter().copied().filter(is_wanted).collect();
    let variants = subjects.iter().flat_map(|subject| subject.variants());
    let mut order: Vec<Subject> = variants.collect();
    let mut turns = Turns::new();
    let mut figures = Vec::new();
    for count in [
        options.turns,
        TURNS_FOR_A_MISS.saturating_sub(options.turns),
    ] {
        for _ in 0..count {
            for variant in &order {
                let readings = measure(*variant).await;
                turns.entry(*variant).or_default().push(readings);
            }
            order.reverse();
        }
        figures = summarise(&subjects, &turns);
        let falls_short = |figure: &Figure| matches!(figure.bar, Some((_, false)));
        if !figures.iter().any(falls_short) {
            break;
        }
    }
    figures
}

fn summarise(subjects: &[Subject], turns: &Turns) -> Vec<Figure> {
    let Some(any) = turns.values().next() else {
        return Vec::new();
    };
    let mut figures = Vec::new();
    for number in 0..any[0].len() {
        let (_, base) = best(subjects[0], number, turns);
        for subject in subjects {
            let (variant, mut readings) = best(*subject, number, turns);
            if *subject != subjects[0] {
                for (reading, of_first) in readings.iter_mut().zip(&base) {
                    reading.compare(subjects[0], of_first);
                }
            }
            figures.push(Figure::new(*subject, variant, &readings));
        }
    }
    figures
}

/// The subject's variant that did best in the reading with this number, and that reading of each of
/// its turns.
fn best(subject: Subject, number: usize, turns: &Turns) -> (Subject, Vec<Reading>) {
    let variants = subject.variants().into_iter().map(|variant| {
        let readings = turns[&variant].iter().map(|turn| turn[number].clone());
        (variant, readings.collect::<Vec<_>>())
    });
    variants
        .min_by(|(_, one), (_, other)| cost(one).total_cmp(&cost(other)))
        .expect("a subject has a variant")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::Bar::{Ratio, Value};
    use crate::Counts::{self, Less, More, Worst};
    use crate::Subject::{Baseline, BaselineNagle, Redquorum};

    /// Of redquorum, which gives these in its turns, while the baseline gives 2.
    async fn figure(counts: Counts, given: [Option<f64>; 5]) -> Figure {
        let options = Options::parse_from(["", "--turns", "5", "--seconds", "0"]);
        let mut given = given.into_iter();
        let figures = take_turns(&[Baseline, Redquorum], &options, async |subject| {
            let value = match subject {
                Baseline | BaselineNagle => Some(2.0),
                _ => given.next().flatten(),
            };
            let value = value.ok_or_else(|| "nothing".to_owned());
            vec![Reading::new("row", counts, value).bar(Ratio(3.0))]
        });
        figures.await.remove(1)
    }

    #[tokio::test]
    async fn a_turn_that_gave_nothing_counts_as_the_worst() {
        let given = [Some(4.0), None, Some(6.0), None, Some(8.0)];
        let time = figure(Less("ms"), given).await;
        assert_eq!((time.value, time.ratio.unwrap()[1]), (8.0, 4.0));
        assert_eq!((time.turns, time.failures.len()), (5, 2));
        let rate = figure(More("/s"), given).await;
        assert_eq!((rate.value, rate.ratio.unwrap()[1]), (4.0, 2.0));
        assert_eq!(rate.bar, Some(("≥ 3 ×".to_owned(), false)));
    }

    #[tokio::test]
    async fn a_miss_in_a_single_turn_is_checked_in_four_more() {
        let options = Options::parse_from(["", "--turns", "1", "--seconds", "0"]);
        // A turn that would give -1 fails.
        for (bar, given, expected) in [
            (2.0, [1, 3, 3, 3, 3], (1, false)),
            (2.0, [3, 3, 1, 3, 3], (5, false)),
            (2.0, [3, 3, -1, 3, 3], (5, true)),
            (0.0, [1, 0, 0, 0, 0], (5, true)),
            (2.0, [-1, 1, 1, 1, 1], (5, true)),
        ] {
            let mut given = given.into_iter().map(f64::from);
            let figures = take_turns(&[Redquorum], &options, async |_| {
                let value = given.next().filter(|value| *value >= 0.0);
                let value = value.ok_or_else(|| "nothing".to_owned());
                vec![Reading::new("row", Worst("ms"), value).bar(Value(bar))]
            });
            let figure = figures.await.remove(0);
            assert_eq!((figure.turns, figure.is_missed), expected);
        }
    }

    #[tokio::test]
    async fn a_figure_that_falls_short_in_three_turns_gets_five() {
        let options = Options::parse_from(["", "--turns", "3", "--seconds", "0"]);
        let mut given = [3.0, 1.0, 3.0, 3.0, 3.0].into_iter();
        let figures = take_turns(&[Redquorum], &options, async |_| {
            vec![Reading::new("row", Worst("ms"), Ok(given.next().unwrap())).bar(Value(2.0))]
        });
        assert_eq!(figures.await[0].turns, 5);
    }

    #[tokio::test]
    async fn each_figure_has_the_baseline_with_the_better_median() {
        let options = Options::parse_from(["", "--turns", "3", "--seconds", "0"]);
        // The better one of each turn would have a median of 8 as a rate, and of 1 as a time.
        let mut nodelay = [1.0, 2.0, 9.0].into_iter();
        let mut nagle = [8.0, 4.0, 1.0].into_iter();
        let figures = take_turns(&[Baseline, Redquorum], &options, async |subject| {
            let value = match subject {
                Baseline => nodelay.next().unwrap(),
                BaselineNagle => nagle.next().unwrap(),
                _ => 8.0,
            };
            let reading = |counts| Reading::new("row", counts, Ok(value));
            vec![reading(More("/s")), reading(Less("ms"))]
        });
        let figures = figures.await;
        let shown = |f: &Figure| (f.subject, f.nodelay, f.value, f.ratio.map(|ratio| ratio[1]));
        let expected = [
            (Baseline, Some(false), 4.0, None),
            (Redquorum, None, 8.0, Some(2.0)),
            (Baseline, Some(true), 2.0, None),
            (Redquorum, None, 8.0, Some(4.0)),
        ];
        assert_eq!(figures.iter().map(shown).collect::<Vec<_>>(), expected);
    }
}
