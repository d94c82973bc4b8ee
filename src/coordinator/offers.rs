//! The free permits that a semaphore's queue has offered to this process. Its tasks share them.

/// The offers of one [local queue](super::local_queue::LocalQueue).
#[derive(Default)]
pub(crate) struct Offers {
    /// The numbers of the permits that no task has tried.
    permits: Vec<u16>,
    generation: u64,
}

impl Offers {
    pub(super) fn add(&mut self, number: u16) {
        if !self.permits.contains(&number) {
            self.permits.push(number);
        }
    }

    /// Takes a permit whose number is below `permits`. Requests may disagree on the size of the
    /// semaphore, so some offers may be out of a task's range (S18).
    pub(super) fn take(&mut self, permits: u16) -> Option<u16> {
        let index = self.permits.iter().position(|number| *number < permits)?;
        Some(self.permits.swap_remove(index))
    }

    /// Forgets the offers after a task has lost one, because others have probably taken the rest too.
    pub(crate) fn discard(&mut self) {
        self.permits.clear();
        self.generation += 1;
    }

    /// Grows at each [`discard`](Self::discard). A new local queue starts again at 0.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn into_permits(self) -> Vec<u16> {
        self.permits
    }
}
