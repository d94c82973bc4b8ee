//! Encodes queued commands for the wire. The encoding depends only on the commands and the
//! [`EncodingOptions`], so masters share one encoding.

use std::borrow::Cow;
use std::ptr;
use std::sync::{Arc, OnceLock, Weak};

use ::redis::{Cmd, Pipeline};

use super::QueuedCommand;
use super::batch::{self, BatchKinds};
use super::capabilities::Capabilities;
use crate::master::redis::wire::{probe, protocol};
use crate::master::{Action, Command};

/// Everything about a connection that decides how commands are written to it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct EncodingOptions {
    pub(super) capabilities: Capabilities,
    /// Scripts are sent with `EVAL` instead of `EVALSHA`.
    pub(super) sends_source: bool,
    pub(super) batches: BatchKinds,
    /// Append a harmless write to the pipeline, to show whether the server is still the primary.
    pub(super) checks_role: bool,
}

/// The cached encoding of a command, made by the first master that sends the command.
#[derive(Default)]
pub(crate) struct Encoded {
    single_command: OnceLock<Cmd>,
    /// The pipeline that begins with this command.
    pipeline: OnceLock<Arc<EncodedPipeline>>,
}

/// A pipeline, and which commands each of its calls stands for.
pub(super) struct EncodedPipeline {
    options: EncodingOptions,
    /// The commands in the pipeline, which are compared by pointer. A weak reference keeps the
    /// allocation from being reused for another command.
    commands: Vec<Weak<Command>>,
    calls: batch::PipelineCalls,
    pub(super) pipeline: Pipeline,
}

impl EncodingOptions {
    pub(super) fn cmd(self, command: &Command) -> Cow<'_, Cmd> {
        if let Action::Restore(ttl) = command.action
            && !self.capabilities.runs_scripts()
            && command.sets_committed_marker()
        {
            return Cow::Owned(protocol::set_if_free(command, ttl));
        }
        // Prefer the native release, which costs the server less than a script.
        let is_plain_release = command.action == Action::Release && command.server.ledger.is_none();
        let is_wanted = !self.capabilities.runs_scripts() || is_plain_release;
        let native_compare = self.capabilities.native_compare.filter(|_| is_wanted);
        match native_compare.and_then(|native_compare| native_compare.without_script(command)) {
            Some(own) => Cow::Owned(own),
            None if self.sends_source => Cow::Owned(protocol::encode(command, true)),
            None => {
                let single_command = &command.encoded.single_command;
                Cow::Borrowed(single_command.get_or_init(|| protocol::encode(command, false)))
            }
        }
    }

    /// Whether to request invalidations for the command's key. The extension of a read lock
    /// requests none, because that key changes whenever a reader comes or goes.
    pub(super) fn is_tracked(self, command: &Command) -> bool {
        let wants_tracking = match command.action {
            Action::Check => true,
            Action::Extend { .. } => self.capabilities.runs_scripts() && !command.token.is_shared(),
            _ => false,
        };
        self.capabilities.tracks_keys && wants_tracking
    }

    /// Encodes the commands as a pipeline, or reuses another master's encoding of them. `commands`
    /// must not be empty. All masters must pass the same `key_prefix`.
    pub(super) fn encode_pipeline(
        self,
        commands: &[QueuedCommand],
        key_prefix: &[u8],
    ) -> Arc<EncodedPipeline> {
        let build = || Arc::new(self.build(commands, key_prefix));
        let shared = commands[0].command.encoded.pipeline.get_or_init(build);
        if shared.is_for(self, commands) {
            shared.clone()
        } else {
            build()
        }
    }

    fn build(self, commands: &[QueuedCommand], key_prefix: &[u8]) -> EncodedPipeline {
        let calls = self.batches.arrange(commands);
        let mut pipeline = Pipeline::with_capacity(calls.len());
        for call in calls.iter() {
            let first = &commands[call[0]].command;
            if self.is_tracked(first) {
                pipeline.add_command(protocol::track_next_read());
            }
            pipeline.add_command(match call {
                [_] => self.cmd(first).into_owned(),
                _ => {
                    let batch = call.iter().map(|index| &*commands[*index].command);
                    batch::call(batch, self.sends_source)
                }
            });
        }
        if self.checks_role {
            pipeline.add_command(probe::ownership(key_prefix));
        }
        let commands = commands.iter();
        EncodedPipeline {
            options: self,
            commands: Vec::from_iter(commands.map(|queued| Arc::downgrade(&queued.command))),
            calls,
            pipeline,
        }
    }
}

impl EncodedPipeline {
    /// The positions of the commands in each call, in the order of the replies.
    pub(super) fn calls(&self) -> impl Iterator<Item = &[usize]> {
        self.calls.iter()
    }

    fn is_for(&self, options: EncodingOptions, commands: &[QueuedCommand]) -> bool {
        let is_same =
            |(own, other): (&Weak<Command>, &QueuedCommand)| ptr::eq(own.as_ptr(), &*other.command);
        self.options == options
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

    const OPTIONS: EncodingOptions = EncodingOptions {
        capabilities: Capabilities {
            native_compare: None,
            script_refusal: None,
            has_loaded_scripts: true,
            tracks_keys: true,
            can_wake: true,
        },
        sends_source: false,
        batches: BatchKinds::NONE,
        checks_role: false,
    };

    #[test]
    fn s07_a_pipeline_is_shared_only_for_the_same_commands_in_the_same_form() {
        let take = |key| Command::new(Action::Take(Ttl::MIN), [key].into(), Token::none(false));
        let commands = [1, 2, 3].map(take);
        let plan = |options: EncodingOptions, positions: &[usize]| {
            let queued = positions.iter().map(|position| QueuedCommand {
                command: commands[*position].clone(),
                reply: ReplyTo::nobody(),
            });
            options.encode_pipeline(&Vec::from_iter(queued), b"")
        };
        let first = plan(OPTIONS, &[0, 1]);
        assert!(Arc::ptr_eq(&first, &plan(OPTIONS, &[0, 1])));
        let checking = EncodingOptions {
            checks_role: true,
            ..OPTIONS
        };
        for other in [
            plan(OPTIONS, &[0]),
            plan(OPTIONS, &[0, 2]),
            plan(OPTIONS, &[0, 1, 2]),
            plan(checking, &[0, 1]),
        ] {
            assert_ne!(
                other.pipeline.get_packed_pipeline(),
                first.pipeline.get_packed_pipeline()
            );
        }
    }
}
