//! Counts the tasks that are at work, and forgets those that nobody polls.
//!
//! Age can't tell them apart: on a busy runtime, live tasks are slow too. But of a group of live tasks, some keep ending. So passes are
//! issued in generations, and the older generation is forgotten once none of its passes has been returned for [`PASS_TICKS`].

use std::mem;
use std::sync::{Arc, Mutex};

use super::mutex::lock;
use crate::timing::PASS_TICKS;

#[derive(Default)]
pub(crate) struct Passes(Mutex<Generations>);

/// Counts a task as being at work, until it is dropped.
pub(crate) struct Pass {
    _generation: Arc<()>,
}

#[derive(Default)]
struct Generations {
    current: Arc<()>,
    older: Arc<()>,
    /// The size of the older generation at the last tick, and for how many ticks it has had that size.
    older_size: usize,
    idle_ticks: u32,
}

impl Generations {
    fn count(&self) -> usize {
        size(&self.current) + size(&self.older)
    }
}

fn size(generation: &Arc<()>) -> usize {
    Arc::strong_count(generation) - 1
}

impl Passes {
    /// A new pass, and how many others count.
    pub(crate) fn issue(&self) -> (Pass, usize) {
        let all = lock(&self.0);
        let (others, _generation) = (all.count(), all.current.clone());
        (Pass { _generation }, others)
    }

    /// To be called at each tick while tasks wait for room. Returns how many passes count.
    pub(crate) fn tick(&self) -> usize {
        let all = &mut *lock(&self.0);
        let older_size = size(&all.older);
        let is_idle = mem::replace(&mut all.older_size, older_size) == older_size;
        all.idle_ticks = if is_idle { all.idle_ticks + 1 } else { 0 };
        if older_size == 0 || all.idle_ticks == PASS_TICKS {
            (all.older, all.idle_ticks) = (mem::take(&mut all.current), 0);
        }
        all.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_tasks_count_for_as_long_as_some_of_them_end() {
        let passes = Passes::default();
        let mut slow = Vec::from_iter((0..10).map(|_| passes.issue().0));
        while slow.len() > 5 {
            (1..PASS_TICKS).for_each(|_| assert_eq!(passes.tick(), slow.len()));
            slow.pop();
        }
        // Later tasks come and go, which says nothing about the rest.
        for _ in 0..=PASS_TICKS {
            drop(passes.issue());
            passes.tick();
        }
        assert_eq!(passes.issue().1, 0);
    }
}
