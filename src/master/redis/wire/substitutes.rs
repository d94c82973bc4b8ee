//! Some hardened servers disable commands with `rename-command`. A connection to such a server
//! rewrites its commands as follows, so that no other code has to know:
//!
//! | renamed | sent instead |
//! |---|---|
//! | `DEL` | `UNLINK`, also inside scripts |
//! | `PEXPIRE`, which only scripts call | `TIME` and `PEXPIREAT` |
//! | `EVAL` | `SCRIPT LOAD` and `EVALSHA`, in one pipeline |
//! | `EVALSHA` | `EVAL` |

use std::collections::BTreeSet;

use ::redis::{Arg, Cmd, Pipeline, Script, cmd};

use super::script::SUBSTITUTES;

/// The renamed commands whose job another command can do on this server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Substitutes {
    pub(super) del: bool,
    pub(super) pexpire: bool,
    pub(super) eval: bool,
    pub(super) evalsha: bool,
}

impl Substitutes {
    /// Replaces only `DEL`, which is enough for a connection that runs no scripts.
    pub(crate) const UNLINK: Self = Self {
        del: true,
        pexpire: false,
        eval: false,
        evalsha: false,
    };

    /// Whether commands are sent unchanged. Otherwise callers must send each script with its
    /// source, because a call by hash can't be rewritten.
    pub(crate) fn is_empty(self) -> bool {
        self == Self::default()
    }

    pub(crate) fn replaces(self, command: &str) -> bool {
        match command {
            "DEL" => self.del,
            "PEXPIRE" => self.pexpire,
            "EVAL" => self.eval,
            "EVALSHA" => self.evalsha,
            _ => false,
        }
    }

    /// Returns a pipeline that ends with the rewritten commands, in the same order. All scripts are
    /// loaded first, because no `SCRIPT LOAD` may come between `CLIENT CACHING` and its command.
    pub(super) fn rewrite<'a>(self, commands: impl IntoIterator<Item = &'a Cmd>) -> Pipeline {
        let mut scripts = BTreeSet::new();
        let commands: Vec<Cmd> = commands
            .into_iter()
            .map(|command| self.rewrite_one(command, &mut scripts))
            .collect();
        let mut pipeline = Pipeline::new();
        for script in scripts {
            pipeline.cmd("SCRIPT").arg("LOAD").arg(script);
        }
        for command in commands {
            pipeline.add_command(command);
        }
        pipeline
    }

    fn rewrite_one(self, command: &Cmd, scripts_to_load: &mut BTreeSet<String>) -> Cmd {
        let words = command.args_iter().filter_map(|word| match word {
            Arg::Simple(word) => Some(word),
            _ => None,
        });
        match &*words.collect::<Vec<&[u8]>>() {
            [b"DEL", keys @ ..] if self.del => cmd("UNLINK").arg(keys).take(),
            [b"EVAL", source, arguments @ ..] => {
                let source = self.rewrite_script(&String::from_utf8_lossy(source));
                if !self.eval {
                    return cmd("EVAL").arg(source).arg(arguments).take();
                }
                let script = Script::new(&source);
                scripts_to_load.insert(source);
                cmd("EVALSHA").arg(script.get_hash()).arg(arguments).take()
            }
            _ => command.clone(),
        }
    }

    fn rewrite_script(self, source: &str) -> String {
        let Self { del, pexpire, .. } = self;
        if !del && !pexpire {
            return source.to_owned();
        }
        let prelude = &SUBSTITUTES.text;
        format!("local lacks_del, lacks_pexpire = {del}, {pexpire}\n{prelude}\n{source}")
    }
}
