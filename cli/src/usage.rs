//! Improves clap's errors about the command line. Hides arguments that may contain passwords, and
//! answers an unsupported usage from flock(1) with the equivalent that works.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory};

use crate::Arguments;
use crate::output::escape;

const RUN: &str = "to run a program under a lock: redquorum run [OPTIONS] NAME -- PROGRAM";

const PROGRAM: &str = "the program comes after two dashes: redquorum run NAME -- PROGRAM ARGUMENTS";

const SHELL: &str = "a command line needs a shell: redquorum run NAME -- sh -c 'a && b'";

const COMMAND_LINE: &str =
    "-c names the config file; run a command line with: redquorum run NAME -- sh -c 'a && b'";

const DESCRIPTOR: &str = "a lock lasts as long as one program, not a file descriptor; put the locked \
    commands into one: redquorum run NAME -- sh -c 'a && b'";

const UNLOCK: &str = "the lock is released when the program exits; to remove another process's \
    lock: redquorum unlock NAME";

const NO_FORK: &str =
    "leave it out: the command must stay to extend the lock, and forwards signals to the program";

const DONE: &str = "add --until-success on every host: without it, a run is recorded before it \
    starts, so a job that is still running or has failed would seem done";

pub fn explain(mut error: clap::Error) -> clap::Error {
    if let Some(tip) = tip(&error) {
        suggest(&mut error, tip);
    }
    without_secrets(without_hidden_subcommands(error))
}

fn tip(error: &clap::Error) -> Option<&'static str> {
    let culprit = error.get(ContextKind::InvalidArg);
    let culprit = culprit
        .or(error.get(ContextKind::InvalidSubcommand))?
        .to_string();
    let parsed = Arguments::command()
        .ignore_errors(true)
        .try_get_matches()
        .ok()?;
    match (parsed.subcommand(), error.kind()) {
        (Some(("run", _)), ErrorKind::UnknownArgument) => unknown_argument_tip(&culprit),
        (Some(("run", run)), ErrorKind::MissingRequiredArgument) => {
            missing_argument_tip(&culprit, run)
        }
        (Some(("run", _)), ErrorKind::ArgumentConflict) => {
            culprit.starts_with("--config").then_some(COMMAND_LINE)
        }
        // The user may have replaced `flock` with `redquorum` instead of `redquorum run`.
        (None, ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand) => {
            let is_flag = ["-n", "-w", "-s", "-x", "-e", "-E"].contains(&&*culprit);
            (is_flag || culprit.starts_with('/')).then_some(RUN)
        }
        _ => None,
    }
}

fn unknown_argument_tip(argument: &str) -> Option<&'static str> {
    match argument {
        "--command" => Some(COMMAND_LINE),
        "-u" | "--unlock" => Some(UNLOCK),
        "-F" | "--no-fork" => Some(NO_FORK),
        _ => (!argument.starts_with('-')).then_some(PROGRAM),
    }
}

fn missing_argument_tip(missing: &str, run: &ArgMatches) -> Option<&'static str> {
    let is_given = |flag| run.value_source(flag) == Some(ValueSource::CommandLine);
    let name = run.get_one::<String>("name");
    if !missing.contains("PROGRAM") {
        (missing.contains("--until-success") && is_given("done_exit_code")).then_some(DONE)
    } else if name.is_some_and(|name| name.parse::<u16>().is_ok()) {
        Some(DESCRIPTOR)
    } else if is_given("config") {
        Some(COMMAND_LINE)
    } else {
        Some(PROGRAM)
    }
}

fn suggest(error: &mut clap::Error, tip: &'static str) {
    error.remove(ContextKind::SuggestedArg);
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![tip.into()]),
    );
}

/// If no subcommand is given, clap's error lists all subcommands, including the hidden ones.
fn without_hidden_subcommands(mut error: clap::Error) -> clap::Error {
    if error.kind() == ErrorKind::MissingSubcommand {
        let command = Arguments::command();
        let shown = command
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        let names = shown.map(|command| command.get_name().to_owned());
        error.insert(
            ContextKind::ValidSubcommand,
            ContextValue::Strings(names.collect()),
        );
    }
    error
}

fn is_command_line(argument: &str, kind: ErrorKind) -> bool {
    kind == ErrorKind::UnknownArgument && !argument.starts_with('-') && argument.contains(' ')
}

/// Replaces a stray argument in clap's error with a placeholder. The argument may contain a
/// password, if it is a quoted command line or the second URL in `--masters URL URL`. Any other
/// argument is escaped for the terminal.
fn without_secrets(mut error: clap::Error) -> clap::Error {
    for kind in [
        ContextKind::InvalidArg,
        ContextKind::InvalidSubcommand,
        ContextKind::InvalidValue,
    ] {
        let Some(ContextValue::String(text)) = error.get(kind) else {
            continue;
        };
        if kind == ContextKind::InvalidArg && is_command_line(text, error.kind()) {
            error.insert(kind, ContextValue::String("<COMMAND LINE>".to_owned()));
            suggest(&mut error, SHELL);
        } else if text.contains("://") {
            error.insert(kind, ContextValue::String("<URL>".to_owned()));
            suggest(
                &mut error,
                "pass all URLs in one argument: --masters URL,URL,URL",
            );
        } else {
            error.insert(kind, ContextValue::String(escape(text)));
        }
    }
    error
}
