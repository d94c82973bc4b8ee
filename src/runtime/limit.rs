//! Names the limit of the system behind an I/O error.

use std::io;

/// `EMFILE` and `ENFILE`, which have no `ErrorKind`.
const TOO_MANY_FILES: [i32; 2] = [24, 23];

/// Why a thread could not be spawned, and the remedy.
pub(crate) fn no_thread(error: &io::Error) -> String {
    format!(
        "no thread can be started: {error}; raise the limit on processes (`ulimit -u`, or the \
         container's pids limit) or on memory"
    )
}

/// The remedy, if this error is due to the limit on open files.
pub(crate) fn file_remedy(error: &io::Error) -> Option<&'static str> {
    let code = error.raw_os_error().filter(|_| cfg!(unix))?;
    TOO_MANY_FILES
        .contains(&code)
        .then_some("raise this process's limit on open files with `ulimit -n`")
}
