//! Reads password and certificate files. An error names the file, but never quotes its content.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::runtime::Handle;

use crate::runtime::mutex::lock;
use crate::runtime::offload::Offload;
use crate::runtime::per_process::Inherited;
use crate::settings::timing::STUCK_THREAD;

/// The size limit for a file, in bytes. It is several times the size of a full CA bundle.
const MAX_SIZE: u64 = 4 << 20;

#[derive(Debug)]
pub(crate) struct FileError {
    pub(crate) path: PathBuf,
    pub(crate) reason: String,
}

impl FileError {
    pub(super) fn new(path: &Path, reason: impl ToString) -> Self {
        Self {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    let failed = |error| FileError::new(path, error);
    if !path.metadata().map_err(failed)?.is_file() {
        return Err(FileError::new(
            path,
            "expected a regular file, which can be read again when it changes",
        ));
    }
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(failed)?;
    if file
        .take(MAX_SIZE + 1)
        .read_to_end(&mut bytes)
        .map_err(failed)? as u64
        > MAX_SIZE
    {
        return Err(FileError::new(path, "it is larger than 4 MiB"));
    }
    Ok(bytes)
}

/// A value loaded from files, which may later be replaced, become unreadable, or hang when read.
pub(super) struct Reloadable<T> {
    load: Arc<dyn Fn() -> Result<T, FileError> + Send + Sync>,
    initial: T,
    reloaded: Inherited<Option<T>>,
    threads: Offload,
}

impl<T: Clone + Send + Sync + 'static> Reloadable<T> {
    /// Loads the value once, on this thread.
    pub(super) fn new(
        load: impl Fn() -> Result<T, FileError> + Send + Sync + 'static,
    ) -> Result<Self, FileError> {
        Ok(Self {
            initial: load()?,
            reloaded: Inherited::default(),
            load: Arc::new(load),
            threads: Offload::new("the read of a file", STUCK_THREAD),
        })
    }

    pub(super) fn last_good(&self) -> T {
        lock(&self.reloaded)
            .as_ref()
            .unwrap_or(&self.initial)
            .clone()
    }

    pub(super) async fn reload(&self) -> Result<T, String> {
        let load = self.load.clone();
        // All servers share the files, and so the limit on blocked threads.
        let reading = self
            .threads
            .run("", Handle::current(), async move { load() });
        let loaded = reading.await.map_err(|error| error.to_string())?;
        let value = loaded.map_err(|FileError { path, reason }| {
            format!("the file {path:?} can't be used: {reason}")
        })?;
        *lock(&self.reloaded) = Some(value.clone());
        Ok(value)
    }
}
