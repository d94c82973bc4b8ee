//! The thread that periodically updates the gauges for the age of locks and the state of the
//! masters. It also registers all series with a recorder that is installed late.
//!
//! It is a plain thread and not a tokio task, because programs fork after `build()`. If a runtime
//! had started by then, their children would share tokio's signal pipe.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Once, Weak, mpsc};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use crate::runtime::mutex::lock;
use crate::runtime::per_process::PerProcess;
use crate::settings::timing::SAMPLE_INTERVAL;

/// The state of all `Redlock`s of the process.
#[derive(Default, PartialEq)]
pub(crate) struct Sample {
    pub(crate) oldest_lock: Duration,
    pub(crate) lacks_quorum: bool,
    /// Whether each master is down, by address. A quarantine does not count, because it ends by
    /// itself.
    pub(crate) masters_down: BTreeMap<Arc<str>, bool>,
}

/// Something that contributes to the sampled gauges: a lock, or a set of connections.
pub(crate) trait Sampled: Send + Sync {
    fn add_to(&self, sample: &mut Sample);
}

pub(crate) struct Sampler {
    /// When this process began to count, as time since the Unix epoch.
    pub(super) started_at: Duration,
    thread: Once,
    sources: Mutex<Vec<Weak<dyn Sampled>>>,
}

impl Sampler {
    /// The first call in each process starts the thread.
    pub(crate) fn of_process() -> &'static Self {
        static SAMPLER: PerProcess<Sampler> = PerProcess::new();
        let sampler = SAMPLER.get_or_init(|_| Self {
            started_at: UNIX_EPOCH.elapsed().unwrap_or_default(),
            thread: Once::new(),
            sources: Mutex::default(),
        });
        sampler.thread.call_once(|| sampler.start());
        sampler
    }

    /// Samples `source` until it is dropped.
    pub(crate) fn add(&self, source: &Arc<impl Sampled + 'static>) {
        let mut sources = lock(&self.sources);
        // Prune before the vector grows. Each dead `Weak` keeps its allocation, and very many locks
        // can end between two samples.
        if sources.len() == sources.capacity() {
            sources.retain(|source| source.strong_count() > 0);
            let alive = sources.len();
            sources.reserve(alive);
            sources.shrink_to(4 * (alive + 1));
        }
        sources.push(Arc::downgrade(source) as Weak<dyn Sampled>);
    }

    /// Starts the thread, and waits for its first report. If the program forked while the thread
    /// held a recorder's mutex, that mutex would stay locked in the child. For the same reason, the
    /// thread calls a recorder only when something has changed.
    fn start(&'static self) {
        let (starting, started) = mpsc::channel::<()>();
        let thread = thread::Builder::new().name("redquorum-metrics".into());
        let spawned = thread.spawn(move || {
            let mut reported = LastReport::default();
            self.report(&mut reported);
            drop(starting);
            loop {
                thread::sleep(SAMPLE_INTERVAL);
                self.report(&mut reported);
            }
        });
        match spawned {
            Ok(_) => _ = started.recv(),
            Err(error) => tracing::warn!(%error, "without a thread, some gauges are not reported"),
        }
    }

    fn report(&self, reported: &mut LastReport) {
        let mut sample = self.sample();
        // A series can't be removed, so report 0 for a master that is no longer in use.
        for master in reported.sample.masters_down.keys() {
            sample.masters_down.entry(master.clone()).or_default();
        }
        let recorders = super::recorder_addresses();
        let has_new_recorder = recorders != reported.recorders;
        if has_new_recorder || sample != reported.sample {
            super::set_sampled_gauges(&sample);
        }
        if has_new_recorder {
            super::set_connected_gauges();
            super::register(self.started_at);
        }
        *reported = LastReport { recorders, sample };
    }

    fn sample(&self) -> Sample {
        let mut sources = lock(&self.sources);
        sources.retain(|source| source.strong_count() > 0);
        let alive = sources.clone();
        drop(sources);
        let mut sample = Sample::default();
        for source in alive.iter().filter_map(Weak::upgrade) {
            source.add_to(&mut sample);
        }
        sample
    }
}

#[derive(Default)]
struct LastReport {
    recorders: (usize, usize),
    sample: Sample,
}
