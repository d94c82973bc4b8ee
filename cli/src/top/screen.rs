//! Controls the terminal for `top`: draws on the alternate screen, and reads the keyboard.
//!
//! crossterm only draws. Its raw mode would turn Ctrl-C and Ctrl-Z off, and its reader would take
//! what the user has typed ahead for the shell.

use std::env;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use crossterm::cursor::{Hide, MoveTo, Show};
use crossterm::style::{ContentStyle, Print, Stylize};
use crossterm::terminal::{
    Clear, ClearType, DisableLineWrap, EnableLineWrap, EnterAlternateScreen, LeaveAlternateScreen,
};
use crossterm::{execute, queue};
use rustix::process::getpgrp;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetpgrp, tcgetwinsize,
    tcsetattr,
};
use tokio::time::sleep;

use super::view::{Size, Style, StyledLine};

/// For terminals that report no size, such as serial consoles.
const DEFAULT_SIZE: Size = Size {
    width: 80,
    height: 24,
};

/// The keyboard is polled, because a blocking read would continue after Ctrl-Z and `bg`.
const KEY_POLL: Duration = Duration::from_millis(50);

/// Whether this process has a terminal that can move its cursor.
pub fn is_available() -> bool {
    let is_capable = env::var_os("TERM").is_some_and(|name| !name.is_empty() && name != "dumb");
    is_capable && io::stdin().is_terminal() && io::stdout().is_terminal() && !is_in_background()
}

fn is_in_background() -> bool {
    tcgetpgrp(io::stdin()).is_ok_and(|group| group != getpgrp())
}

/// Dropping a `Screen` restores the terminal.
pub struct Screen {
    original_mode: Termios,
    has_colours: bool,
    is_entered: bool,
    input: Input,
}

/// The state of the keyboard parser. A q quits only outside an escape sequence: F2 sends `ESC O Q`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Input {
    Key,
    Escape,
    /// No byte followed the escape at once: the user pressed Esc, or a slow link split a sequence.
    LoneEscape,
    Sequence,
    Quit,
}

impl Input {
    fn after(self, byte: u8) -> Self {
        match (self, byte) {
            (_, b'\x1b') => Self::Escape,
            (Self::Escape | Self::LoneEscape, b'[' | b'O') => Self::Sequence,
            // These bytes are parameters, such as `1;2` for Shift. Any other ends the sequence.
            (Self::Sequence, b' '..=b'?') => Self::Sequence,
            (Self::Key | Self::LoneEscape, b'q' | b'Q') => Self::Quit,
            _ => Self::Key,
        }
    }
}

impl Screen {
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            original_mode: tcgetattr(io::stdin())?,
            has_colours: env::var_os("NO_COLOR").is_none_or(|value| value.is_empty()),
            is_entered: false,
            input: Input::Key,
        })
    }

    pub fn size(&self) -> Size {
        match tcgetwinsize(io::stdout()) {
            Ok(size) if size.ws_col > 0 && size.ws_row > 0 => Size {
                width: size.ws_col.into(),
                height: size.ws_row.into(),
            },
            _ => DEFAULT_SIZE,
        }
    }

    /// Takes over the terminal and redraws all of it. Does nothing in a background process.
    pub fn draw(&mut self, lines: &[StyledLine]) -> io::Result<()> {
        if is_in_background() {
            return Ok(());
        }
        if !self.is_entered {
            self.enter()?;
        }
        // One write for the whole frame, so that it does not flicker.
        let mut frame = Vec::new();
        for (row, y) in (0..self.size().height).zip(0..u16::MAX) {
            queue!(frame, MoveTo(0, y), Clear(ClearType::UntilNewLine))?;
            match lines.get(row) {
                Some(line) if self.has_colours => {
                    queue!(frame, Print(appearance(line.style).apply(&line.text)))?;
                }
                Some(line) => queue!(frame, Print(&line.text))?,
                None => {}
            }
        }
        let mut stdout = io::stdout();
        stdout.write_all(&frame)?;
        stdout.flush()
    }

    /// Waits for the key q. The future is cancel safe.
    pub async fn until_quit(&mut self) -> io::Result<()> {
        loop {
            if !is_in_background() && rustix::io::ioctl_fionread(io::stdin())? > 0 {
                // Read one byte at a time, because the input after the q belongs to the shell.
                let mut key = [0];
                rustix::io::read(io::stdin(), &mut key)?;
                self.input = self.input.after(key[0]);
                if self.input == Input::Quit {
                    return Ok(());
                }
            } else {
                if self.input == Input::Escape {
                    self.input = Input::LoneEscape;
                }
                sleep(KEY_POLL).await;
            }
        }
    }

    fn enter(&mut self) -> io::Result<()> {
        // Avoid raw mode, so that the terminal still turns Ctrl-C and Ctrl-Z into signals.
        let mut mode = self.original_mode.clone();
        mode.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        mode.special_codes[SpecialCodeIndex::VMIN] = 1;
        set_mode(&mode)?;
        self.is_entered = true;
        execute!(io::stdout(), EnterAlternateScreen, Hide, DisableLineWrap)
    }

    /// Restores the terminal, until the next `draw`.
    pub fn leave(&mut self) {
        if !std::mem::take(&mut self.is_entered) {
            return;
        }
        let mode = set_mode(&self.original_mode);
        let screen = execute!(io::stdout(), EnableLineWrap, Show, LeaveAlternateScreen);
        if let Err(error) = mode.and(screen) {
            tracing::debug!(%error, "can't restore the terminal");
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.leave();
    }
}

/// Does nothing in a background process, because the shell has then set a mode of its own.
fn set_mode(mode: &Termios) -> io::Result<()> {
    if !is_in_background() {
        tcsetattr(io::stdin(), OptionalActions::Now, mode)?;
    }
    Ok(())
}

fn appearance(style: Style) -> ContentStyle {
    let plain = ContentStyle::new();
    match style {
        Style::Plain => plain,
        Style::Titles => plain.bold(),
        Style::Critical => plain.bold().dark_red(),
        Style::Warning => plain.dark_yellow(),
        Style::Busy => plain.dark_cyan(),
        Style::Faint => plain.dim(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn q_quits_after_the_key_esc_but_not_in_a_split_sequence() {
        let quits = |rest: &str| rest.bytes().fold(Input::LoneEscape, Input::after) == Input::Quit;
        assert!(quits("q"));
        assert!(!quits("OQ"));
    }
}
