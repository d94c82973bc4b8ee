//! The names of this program, and of the machine that it runs on.

use std::path::PathBuf;

/// The name by which the program was started, without its directory. It is never empty.
pub(crate) fn program() -> String {
    let path = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    let name = path.file_name().unwrap_or("unknown".as_ref());
    name.to_string_lossy().into_owned()
}

/// The host's name. It is empty if the system does not tell it.
#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
pub(crate) fn name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

/// The host's name. It is empty if the system does not tell it.
#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
pub(crate) fn name() -> String {
    let variable = if cfg!(windows) {
        "COMPUTERNAME"
    } else {
        "HOSTNAME"
    };
    std::env::var(variable).unwrap_or_default()
}
