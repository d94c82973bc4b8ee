//! The ways in which stderr can fail.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::OwnedFd;

use rustix::fs::{Mode, OFlags};
use rustix::io::ioctl_fionbio;

use crate::pty::{self, CTRL_S};
use crate::shell::Host;
use crate::support::wait::eventually;

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    FullPipe,
    FullDisk,
    ClosedPipe,
    FileSizeLimit,
    StoppedTerminal,
}

pub struct BrokenOutput {
    pub stderr: OwnedFd,
    /// The other end of a pipe or terminal. The fault lasts while this stays open and unread.
    pub reader: Option<OwnedFd>,
}

impl Fault {
    pub const ALL: [Self; 5] = [
        Self::FullPipe,
        Self::FullDisk,
        Self::ClosedPipe,
        Self::FileSizeLimit,
        Self::StoppedTerminal,
    ];

    /// What the shell must do before it starts the command.
    pub fn preamble(self) -> &'static str {
        match self {
            // One block leaves room for the job's own files.
            Self::FileSizeLimit => "ulimit -f 1;",
            _ => "",
        }
    }

    pub async fn open(self, host: &Host) -> BrokenOutput {
        let (stderr, reader) = match self {
            Self::FullPipe => {
                let (reader, writer) = io::pipe().unwrap();
                (full_pipe(writer.into()), Some(reader.into()))
            }
            Self::FullDisk => (append_to("/dev/full"), None),
            Self::ClosedPipe => (io::pipe().unwrap().1.into(), None),
            Self::FileSizeLimit => {
                host.write("err", [b'.'; 1024]);
                (append_to(host.path("err")), None)
            }
            Self::StoppedTerminal => {
                let (mut keyboard, device) = pty::open_device();
                keyboard.write_all(CTRL_S.as_bytes()).unwrap();
                (stopped_terminal(&device).await, Some(keyboard.into()))
            }
        };
        BrokenOutput { stderr, reader }
    }
}

fn append_to(path: impl AsRef<std::path::Path>) -> OwnedFd {
    File::options().append(true).open(path).unwrap().into()
}

fn full_pipe(writer: OwnedFd) -> OwnedFd {
    let mut writer = File::from(writer);
    while !would_block(&mut writer, &[b'\n'; 4096]) {}
    writer.into()
}

/// Opens the terminal, and waits until Ctrl-S has taken effect.
async fn stopped_terminal(device: &str) -> OwnedFd {
    let flags = OFlags::WRONLY | OFlags::NOCTTY | OFlags::CLOEXEC;
    let mut terminal = File::from(rustix::fs::open(device, flags, Mode::empty()).unwrap());
    eventually("the terminal stops", async || {
        would_block(&mut terminal, b".")
    })
    .await;
    terminal.into()
}

/// Tries a write, and leaves the file in blocking mode.
fn would_block(file: &mut File, bytes: &[u8]) -> bool {
    ioctl_fionbio(&*file, true).unwrap();
    let written = file.write(bytes);
    ioctl_fionbio(&*file, false).unwrap();
    match written {
        Ok(_) => false,
        Err(error) if error.kind() == ErrorKind::WouldBlock => true,
        Err(error) => panic!("{error}"),
    }
}
