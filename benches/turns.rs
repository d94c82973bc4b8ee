//! Who is measured when.

use std::collections::HashMap;

use crate::figure::{Figure, Reading, cost};
use crate::program::Options;
use crate::subject::Subject;

/// Subjects take turns, so that the machine's noise hits them alike. Every other turn goes
/// backwards, so that what a subject leaves behind is not always left to the same one. The others
/// are compared with the first.
///
/// Each [variant](Subject::variants) of a subject has its own turns, and each figure is that of the
/// better variant. It is chosen after all turns: the better one of each turn would turn noise into
/// speed.
pub async fn take_turns(
    subjects: &[Subject],
    options: &Options,
    mut measure: impl AsyncFnMut(Subject) -> Vec<Reading>,
) -> Vec<Figure> {
    let is_wanted = |subject: &Subject| options.only.is_none_or(|only| only == *subject);
    let subjects: Vec<Subject> = subjects.iter().copied().filter(is_wanted).collect();
    let variants = subjects.iter().flat_map(|subject| subject.variants());
    let mut order: Vec<Subject> = variants.collect();
    let mut turns: HashMap<Subject, Vec<Vec<Reading>>> = HashMap::new();
    for _ in 0..options.turns {
        for variant in &order {
            let readings = measure(*variant).await;
            turns.entry(*variant).or_default().push(readings);
        }
        order.reverse();
    }
    let Some(any) = turns.values().next() else {
        return Vec::new();
    };
    let mut figures = Vec::new();
    for number in 0..any[0].len() {
        let (_, base) = best(subjects[0], number, &turns);
        for subject in &subjects {
            let (variant, mut readings) = best(*subject, number, &turns);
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
fn best(
    subject: Subject,
    number: usize,
    turns: &HashMap<Subject, Vec<Vec<Reading>>>,
) -> (Subject, Vec<Reading>) {
    let variants = subject.variants().into_iter().map(|variant| {
        let readings = turns[&variant].iter().map(|turn| turn[number].clone());
        (variant, readings.collect::<Vec<_>>())
    });
    variants
        .min_by(|(_, one), (_, other)| cost(one).total_cmp(&cost(other)))
        .expect("a subject has a variant")
}
