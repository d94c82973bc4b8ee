//! An interactive bash on a pseudo-terminal, and an emulator that shows what a user would see.

use std::fs::File;
use std::io::{Read, Write};

use nix::fcntl::OFlag;
use nix::pty::{grantpt, posix_openpt, unlockpt};
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize};

use crate::session;
use crate::shell::{Host, Running};
use crate::support::wait::{LIMIT, until};

pub const PROMPT: &str = "ready>";
pub const CTRL_BACKSLASH: &str = "\x1c";
pub const CTRL_C: &str = "\x03";
pub const CTRL_Q: &str = "\x11";
pub const CTRL_S: &str = "\x13";
pub const CTRL_Z: &str = "\x1a";

/// A new pseudo-terminal: the user's end, and the path of the programs' end.
pub fn open_device() -> (File, String) {
    let pty = posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC | OFlag::O_NONBLOCK)
        .unwrap();
    grantpt(&pty).and_then(|()| unlockpt(&pty)).unwrap();
    let device = rustix::pty::ptsname(&pty, Vec::new()).unwrap();
    (
        std::os::fd::OwnedFd::from(pty).into(),
        device.into_string().unwrap(),
    )
}

pub struct Terminal {
    pty: File,
    unread: String,
    emulator: vt100::Parser,
    shell: Running,
}

impl Terminal {
    pub async fn open(host: &Host) -> Self {
        let (pty, device) = open_device();
        host.write("ask", "echo asking; read word </dev/tty; echo got-$word");
        let mut terminal = Self {
            pty,
            unread: String::new(),
            emulator: vt100::Parser::default(),
            shell: session::start(
                host,
                &format!(
                    "env PS1='{PROMPT}' HISTFILE= bash --norc --noediting -ib <>{device} >&0 2>&0"
                ),
            ),
        };
        terminal.expect(PROMPT).await;
        terminal
    }

    /// Closes the user's end, and returns the shell, which dropping would kill.
    pub fn hang_up(self) -> Running {
        self.shell
    }

    pub async fn send(&mut self, keys: &str, expected: &str) {
        self.pty.write_all(keys.as_bytes()).unwrap();
        self.expect(expected).await;
    }

    pub async fn expect(&mut self, text: &str) {
        let found = until(LIMIT, async || {
            self.read();
            self.unread.contains(text)
        });
        assert!(found.await, "no {text:?} in {:?}", self.unread);
        self.unread = self.unread.split_once(text).unwrap().1.to_owned();
    }

    pub async fn expect_status(&mut self, status: u8) {
        self.expect(PROMPT).await;
        self.send("echo status=$?\n", &format!("status={status}\r\n{PROMPT}"))
            .await;
    }

    /// Waits until the text on the screen meets the condition.
    pub async fn until_screen(&mut self, condition: impl Fn(&str) -> bool) {
        let is_met = until(LIMIT, async || {
            self.read();
            condition(&self.screen().contents())
        });
        assert!(is_met.await, "unexpected:\n{}", self.screen().contents());
    }

    pub fn screen(&self) -> &vt100::Screen {
        self.emulator.screen()
    }

    pub fn resize(&mut self, width: u16, height: u16) {
        self.emulator.screen_mut().set_size(height, width);
        let size = Winsize {
            ws_row: height,
            ws_col: width,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        tcsetwinsize(&self.pty, size).unwrap();
    }

    /// Whether it echoes, edits lines, and shows the main screen with a cursor.
    pub fn is_restored(&self) -> bool {
        let modes = tcgetattr(&self.pty).unwrap().local_modes;
        modes.contains(LocalModes::ECHO | LocalModes::ICANON)
            && !self.screen().alternate_screen()
            && !self.screen().hide_cursor()
    }

    fn read(&mut self) {
        let mut bytes = [0; 4096];
        let length = self.pty.read(&mut bytes).unwrap_or(0);
        self.unread += &String::from_utf8_lossy(&bytes[..length]);
        self.emulator.process(&bytes[..length]);
    }
}
