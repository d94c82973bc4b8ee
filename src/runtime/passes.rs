//! Counts active requests for overload control. Each holds a [`Pass`]. A request that is no longer
//! polled keeps its pass, and must stop counting, or it would block others.
//!
//! The age of a pass does not reveal such a request, because live tasks are slow on a busy runtime
//! too. But in a group of live tasks, some keep finishing. So passes are issued in generations, and
//! the older generation stops counting once none of its passes has been dropped for
//! [`IDLE_PASS_TICKS`].

use std::mem;
use std::sync::{Arc, Mutex};

use super::mutex::lock;
use crate::settings::timing::IDLE_PASS_TICKS;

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
    /// The size of the older generation at the last tick, and for how many ticks it has had that
    /// size.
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
    /// Issues a pass. Also returns the number of other active passes.
    pub(crate) fn issue(&self) -> (Pass, usize) {
        let all = lock(&self.0);
        let others = all.count();
        let _generation = all.current.clone();
        (Pass { _generation }, others)
    }

    /// Retires the older generation if it is empty or idle, and returns the number of active
    /// passes. Call it periodically while tasks wait for admission.
    pub(crate) fn tick(&self) -> usize {
        let all = &mut *lock(&self.0);
        let older_size = size(&all.older);
        let is_idle = mem::replace(&mut all.older_size, older_size) == older_size;
        all.idle_ticks = if is_idle { all.idle_ticks + 1 } else { 0 };
        if older_size == 0 || all.idle_ticks == IDLE_PASS_TICKS {
            all.older = mem::take(&mut all.current);
            all.idle_ticks = 0;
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
            (1..IDLE_PASS_TICKS).for_each(|_| assert_eq!(passes.tick(), slow.len()));
            slow.pop();
        }
        // Newer tasks that finish must not keep the idle older ones counted.
        for _ in 0..=IDLE_PASS_TICKS {
            drop(passes.issue());
            passes.tick();
        }
        assert_eq!(passes.issue().1, 0);
    }
}
