//! Turns queued commands into what is written to a connection. The result depends only on the commands and the [`Form`], so masters
//! share it. With 64 tasks on one thread and five masters, that saves a third of the allocations and 6 % of the CPU time.

use std::borrow::Cow;
use std::ptr;
use std::sync::{Arc, OnceLock, Weak};

use ::redis::{Cmd, Pipeline};

use super::Queued;
use super::batch::{self, Batches};
use super::capabilities::Capabilities;
use crate::master::redis::wire::{probe, protocol};
use crate::master::{Action, Command};

/// Everything about a connection that decides how commands are written to it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Form {
    pub(super) capabilities: Capabilities,
    /// Scripts go in full, not by their hashes.
    pub(super) in_full: bool,
    pub(super) batches: Batches,
    /// A write ends the pipeline, to show whether the server is still the primary.
    pub(super) checks_role: bool,
}

/// What the first master to send a command has built, for the others to use.
#[derive(Default)]
pub(crate) struct Encoded {
    alone: OnceLock<Cmd>,
    /// The pipeline that begins with this command.
    pipeline: OnceLock<Arc<Plan>>,
}

/// A pipeline, and which commands each of its calls stands for.
pub(super) struct Plan {
    form: Form,
    /// The commands that it was built from. A weak reference keeps the address from being reused for another command.
    commands: Vec<Weak<Command>>,
    calls: batch::Calls,
    pub(super) pipeline: Pipeline,
}

impl Form {
    /// Encodes one command.
    pub(super) fn cmd(self, command: &Command) -> Cow<'_, Cmd> {
        // Without a script, a release takes Valkey 9 0.6 µs and not 4.2.
        let is_wanted = !self.capabilities.takes_scripts() || command.action == Action::Release;
        let comparing = self.capabilities.comparing.filter(|_| is_wanted);
        match comparing.and_then(|comparing| comparing.without_script(command)) {
            Some(own) => Cow::Owned(own),
            None if self.in_full => Cow::Owned(protocol::wire(command, true)),
            None => {
                let alone = &command.encoded.alone;
                Cow::Borrowed(alone.get_or_init(|| protocol::wire(command, false)))
            }
        }
    }

    /// Whether to request invalidations for the command's key. Not for the extension of a read lock, whose key changes with each
    /// holder.
    pub(super) fn is_tracked(self, command: &Command) -> bool {
        let wants_tracking = match command.action {
            Action::Check => true,
            Action::Extend { .. } => {
                self.capabilities.takes_scripts() && !command.token.is_shared()
            }
            _ => false,
        };
        self.capabilities.tracks && wants_tracking
    }

    /// The plan for these commands, of which there must be one at least. All masters have the same `key_prefix`.
    pub(super) fn plan(self, commands: &[Queued], key_prefix: &[u8]) -> Arc<Plan> {
        let build = || Arc::new(self.build(commands, key_prefix));
        let shared = commands[0].command.encoded.pipeline.get_or_init(build);
        match shared.is_for(self, commands) {
            true => shared.clone(),
            false => build(),
        }
    }

    fn build(self, commands: &[Queued], key_prefix: &[u8]) -> Plan {
        let calls = self.batches.arrange(commands);
        let mut pipeline = Pipeline::with_capacity(calls.len());
        for call in calls.iter() {
            let first = &commands[call[0]].command;
            if self.is_tracked(first) {
                pipeline.add_command(protocol::track_next_read());
            }
            pipeline.add_command(match call {
                [_] => self.cmd(first).into_owned(),
                _ => batch::call(call.iter().map(|index| &*commands[*index].command)),
            });
        }
        if self.checks_role {
            pipeline.add_command(probe::ownership(key_prefix));
        }
        let commands = commands.iter();
        Plan {
            form: self,
            commands: Vec::from_iter(commands.map(|queued| Arc::downgrade(&queued.command))),
            calls,
            pipeline,
        }
    }
}

impl Plan {
    /// The positions of the commands in each call, in the order of the replies.
    pub(super) fn calls(&self) -> impl Iterator<Item = &[usize]> {
        self.calls.iter()
    }

    fn is_for(&self, form: Form, commands: &[Queued]) -> bool {
        let is_same =
            |(own, other): (&Weak<Command>, &Queued)| ptr::eq(own.as_ptr(), &*other.command);
        self.form == form
            && self.commands.len() == commands.len()
            && self.commands.iter().zip(commands).all(is_same)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Ttl;
    use crate::format::token::Token;
    use crate::master::ReplyTo;

    const FORM: Form = Form {
        capabilities: Capabilities {
            comparing: None,
            script_refusal: None,
            knows_scripts: true,
            tracks: true,
            wakes: true,
        },
        in_full: false,
        batches: Batches::NONE,
        checks_role: false,
    };

    #[test]
    fn s07_a_pipeline_is_shared_only_for_the_same_commands_in_the_same_form() {
        let take = |key| Command::new(Action::Take(Ttl::MIN), [key].into(), Token::none(false));
        let commands = [1, 2, 3].map(take);
        let plan = |form: Form, positions: &[usize]| {
            let queued = positions.iter().map(|position| Queued {
                command: commands[*position].clone(),
                reply: ReplyTo::nobody(),
            });
            form.plan(&Vec::from_iter(queued), b"")
        };
        let first = plan(FORM, &[0, 1]);
        assert!(Arc::ptr_eq(&first, &plan(FORM, &[0, 1])));
        let checking = Form {
            checks_role: true,
            ..FORM
        };
        for other in [
            plan(FORM, &[0]),
            plan(FORM, &[0, 2]),
            plan(FORM, &[0, 1, 2]),
            plan(checking, &[0, 1]),
        ] {
            assert_ne!(
                other.pipeline.get_packed_pipeline(),
                first.pipeline.get_packed_pipeline()
            );
        }
    }
}
