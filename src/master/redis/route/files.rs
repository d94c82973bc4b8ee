//! Reads password and certificate files. Errors name the file and never quote it.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Several times a full CA bundle.
const MAX_SIZE: u64 = 4 << 20;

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

/// Reads on a blocking thread: a hung mount must not stall the thread that extends locks.
pub(super) async fn off_thread<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, FileError> + Send + 'static,
) -> Result<T, String> {
    let read = tokio::task::spawn_blocking(read).await;
    read.map_err(|ended| ended.to_string())?
        .map_err(|FileError { path, reason }| format!("the file {path:?} can't be used: {reason}"))
}
