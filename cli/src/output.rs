//! Prints results and messages as text or JSON. Escapes control characters, and never panics.

use std::fmt::Display;
use std::io::{self, Write};

use clap::Args;
use redquorum::text::is_unprintable;
use serde_json::{Value, json};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

use crate::exit::Exit;
use crate::stderr;

#[derive(Args, Clone, Copy)]
#[command(next_help_heading = "Output")]
pub struct Output {
    /// Print results and errors as JSON.
    #[arg(long, global = true)]
    pub json: bool,
    /// Print the library's log and all notices on stderr.
    #[arg(long, short, global = true)]
    pub verbose: bool,
}

impl Output {
    /// Without `--verbose`, the log shows only warnings about URLs, because cron mails all output.
    pub fn start_log(self) {
        let (target, level) = if self.verbose {
            ("redquorum", LevelFilter::DEBUG)
        } else {
            ("redquorum::master::redis::url", LevelFilter::WARN)
        };
        let lines = tracing_subscriber::fmt::layer()
            .with_ansi(false)
            .with_target(false);
        let shown = Targets::new().with_target(target, level);
        tracing_subscriber::registry()
            .with(lines.with_writer(move || Log(self)).with_filter(shown))
            .init();
    }

    /// Queues all later messages, so that a blocked [`stderr`] can't block this process.
    pub fn start_queue(self) -> io::Result<()> {
        stderr::start_queue(move |lost| {
            let lines = if lost == 1 { "line was" } else { "lines were" };
            let text = format!("stderr was blocked or full, so {lost} {lines} lost");
            self.line("notice", text, None)
        })
    }

    /// Prints a command's result on stdout: `json` with `--json`, and otherwise `lines`.
    pub fn result(
        self,
        json: Value,
        lines: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(), Exit> {
        if self.json {
            print(json_line(&json).as_bytes())
        } else {
            print_lines(lines)
        }
    }

    /// Prints a notice on stderr. With `--json`, notices need `--verbose`, because programs expect
    /// the error to be the only object on stderr.
    pub fn notice(self, text: impl Display) {
        if !self.json || self.verbose {
            self.message("notice", text);
        }
    }

    /// An output that prints notices even with `--json`. It is for a `run` that has got its lock,
    /// whose stderr also carries whatever the program writes.
    pub fn with_all_notices(self) -> Self {
        Self {
            verbose: true,
            ..self
        }
    }

    /// Prints a line on stderr. With `--json`, the text is the value of `field`.
    pub fn message(self, field: &str, text: impl Display) {
        self.message_with_reason(field, text, None);
    }

    /// Like `message`, with the field `reason` in JSON.
    pub fn message_with_reason(self, field: &str, text: impl Display, reason: Option<&str>) {
        // There is nowhere left to report a failure.
        let _ = stderr::write(self.line(field, text, reason));
    }

    fn line(self, field: &str, text: impl Display, reason: Option<&str>) -> String {
        let mut json = json!({ field: text.to_string() });
        if let Some(reason) = reason {
            json["reason"] = reason.into();
        }
        if self.json {
            json_line(&json)
        } else {
            format!("redquorum: {}\n", escape(&text.to_string()))
        }
    }
}

pub fn print_lines(lines: impl IntoIterator<Item = impl AsRef<str>>) -> Result<(), Exit> {
    let lines = lines.into_iter().map(|line| escape(line.as_ref()) + "\n");
    print(lines.collect::<String>().as_bytes())
}

/// Writes to stdout. A broken pipe is not an error, because a reader such as `head` may stop early.
pub fn print(bytes: &[u8]) -> Result<(), Exit> {
    let mut stdout = io::stdout();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(Exit::Output(error)),
        _ => Ok(()),
    }
}

fn replace_unprintable(text: &str, by: fn(char) -> String) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        if is_unprintable(character) {
            safe.push_str(&by(character))
        } else {
            safe.push(character)
        }
    }
    safe
}

pub fn escape(text: &str) -> String {
    replace_unprintable(text, |character| character.escape_default().to_string())
}

pub fn json_line(value: &Value) -> String {
    replace_unprintable(&value.to_string(), |character| {
        let mut units = [0; 2];
        let units = character.encode_utf16(&mut units).iter();
        units.map(|unit| format!("\\u{unit:04x}")).collect()
    }) + "\n"
}

/// Prints tracing events as notices. Each event arrives in one `write`.
struct Log(Output);

impl Write for Log {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        self.0.notice(String::from_utf8_lossy(event).trim());
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_no_unprintable_character_and_keeps_its_value() {
        let value = json!("a\u{1b}\u{7f}\u{a0}\u{202e}\u{e0001}");
        let line = json_line(&value);
        assert!(!line.trim_end().contains(is_unprintable), "{line}");
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), value);
    }
}
