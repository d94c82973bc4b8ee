//! Writes commands to a connection as one pipeline, and delivers the replies.

use std::mem;
use std::sync::atomic::Ordering;

use ::redis::{RedisResult, Value};

use super::batch::BatchKinds;
use super::encoding::EncodingOptions;
use crate::core::Moment;
use crate::master::redis::session::{Cause, QueuedCommand, Session};
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{Action, Fault};

/// When a pipeline was sent, and when it was answered.
type SentAndAnswered = (Moment, Moment);

impl Session {
    /// Sends the commands and delivers the replies. The commands for one key keep their order (S7).
    pub(crate) async fn exchange(&self, commands: Vec<QueuedCommand>) {
        let mut refused = self.send_first(commands).await;
        while !refused.is_empty() {
            refused = self.send_again(refused).await;
        }
    }

    /// Sends commands in their cheapest form. Returns those that need [`Self::send_again`].
    pub(crate) fn send_first(
        &self,
        commands: Vec<QueuedCommand>,
    ) -> impl Future<Output = Vec<QueuedCommand>> {
        let can_batch = self.capabilities.runs_scripts() && !self.is_sharded();
        let batches = if can_batch {
            self.batch_policy.allowed()
        } else {
            BatchKinds::NONE
        };
        self.send(commands, batches, false)
    }

    /// Resends refused commands without batching. If the server's script cache was flushed, this
    /// uses `EVAL`, and reloads the scripts.
    pub(crate) async fn send_again(&self, refused: Vec<QueuedCommand>) -> Vec<QueuedCommand> {
        let has_lost_scripts = self.has_lost_scripts.swap(false, Ordering::Relaxed);
        let sending = self.send(refused, BatchKinds::NONE, has_lost_scripts);
        if has_lost_scripts {
            let loading = self
                .connection
                .load_scripts(self.status.ledger.heeds_copies);
            tokio::join!(loading, sending).1
        } else {
            sending.await
        }
    }

    /// Sends one pipeline. Returns the refused commands that can be sent in another form.
    async fn send(
        &self,
        mut commands: Vec<QueuedCommand>,
        batches: BatchKinds,
        sends_source: bool,
    ) -> Vec<QueuedCommand> {
        commands.retain(|queued| queued.command.action.is_release() || queued.reply.is_awaited());
        if commands.is_empty() {
            return commands;
        }
        for queued in &mut commands {
            self.adapt_to_server(&mut queued.command);
            queued.reply.record_ttl_margin(queued.command.server.margin);
        }
        let options = EncodingOptions {
            capabilities: self.capabilities,
            sends_source: sends_source || !self.capabilities.has_loaded_scripts,
            batches,
            checks_role: self.can_be_demoted() && commands.iter().any(expects_held_key),
        };
        let clock = self.master_info.eligibility.clock;
        let asked = clock.now();
        let mut connection = self.connection.clone();
        if let [only] = &mut *commands
            && !options.checks_role
            && !options.is_tracked(&only.command)
        {
            // A single command is cheaper for the redis crate than a pipeline.
            let cmd = options.cmd(&only.command);
            let answer = connection.send(&cmd).await;
            drop(cmd);
            let answer = self.confirm_data().await.and(answer);
            let is_delivered = self.deliver(only, answer, (asked, clock.now()), options);
            if is_delivered {
                commands.clear();
            }
            return commands;
        }
        let encoded = options.encode_pipeline(&commands, &self.master_info.eligibility.key_prefix);
        let answers = connection.send_all(&encoded.pipeline).await;
        let answers = self.confirm_data().await.and(answers);
        let times = (asked, clock.now());
        let refused = self.deliver_all(&mut commands, encoded.calls(), answers, times, options);
        // Return the same vector, so that the link can reuse its allocation for the next queue.
        commands.clear();
        commands.extend(refused);
        commands
    }

    /// Delivers the replies to a pipeline. Returns the commands to send again.
    fn deliver_all<'a>(
        &self,
        commands: &mut [QueuedCommand],
        calls: impl Iterator<Item = &'a [usize]>,
        answers: RedisResult<Vec<Value>>,
        times: SentAndAnswered,
        options: EncodingOptions,
    ) -> Vec<QueuedCommand> {
        let mut answers = answers.map(Vec::into_iter);
        let read_only = match &mut answers {
            Ok(answers) if options.checks_role => answers
                .next_back()
                .map(Ok)
                .filter(|answer| ServerError::of_answer(answer) == Some(ServerError::ReadOnly)),
            _ => None,
        };
        let mut next = || match &mut answers {
            Ok(answers) => Ok(answers.next().unwrap_or(Value::Nil)),
            Err(error) => Err(error.clone()),
        };
        let mut refused = Vec::new();
        for call in calls {
            let first = &mut commands[call[0]];
            if options.is_tracked(&first.command) {
                // The reply to `CLIENT CACHING`.
                let _ = next();
            }
            let answer = match (next(), &read_only) {
                (_, Some(refusal)) if expects_held_key(first) => refusal.clone(),
                (answer, _) => answer,
            };
            if call.len() > 1 {
                refused.extend(self.deliver_batch(commands, call, answer, times));
                continue;
            }
            let is_delivered = self.deliver(first, answer, times, options);
            if !is_delivered {
                refused.push(call[0]);
            }
        }
        let take = |index: usize| QueuedCommand {
            command: commands[index].command.clone(),
            reply: mem::take(&mut commands[index].reply),
        };
        refused.into_iter().map(take).collect()
    }

    /// Whether the server may become a replica that answers reads. A cluster node redirects
    /// instead.
    fn can_be_demoted(&self) -> bool {
        self.status.overlaps.is_some() && !self.status.is_cluster_node
    }

    /// Delivers the reply and returns true, or replaces the command by its fallback and returns
    /// false.
    fn deliver(
        &self,
        queued: &mut QueuedCommand,
        answer: RedisResult<Value>,
        (asked, answered): SentAndAnswered,
        options: EncodingOptions,
    ) -> bool {
        if let Some(fallback) = self.fallback(&queued.command, &answer, options.sends_source) {
            queued.command = fallback;
            return false;
        }
        let reply = self.interpret_reply(&queued.command, answer, asked);
        queued.reply.answer(reply, answered);
        true
    }

    /// Delivers the result of each lock. Returns the positions of the commands to resend singly. If
    /// the server refused the batch, all commands are resent, because the cause may be a single
    /// forbidden or migrating key.
    fn deliver_batch(
        &self,
        commands: &mut [QueuedCommand],
        batch: &[usize],
        answer: RedisResult<Value>,
        (asked, answered): SentAndAnswered,
    ) -> Vec<usize> {
        if let Some(error) = ServerError::of_answer(&answer) {
            self.note_sharding(error);
            // Later single commands are resent with their source, and must not overtake these.
            self.has_lost_scripts
                .fetch_or(error == ServerError::NoScript, Ordering::Relaxed);
            return batch.to_vec();
        }
        let results = match answer {
            Ok(value) => self
                .batch_policy
                .split_reply(batch.iter().map(|index| &*commands[*index].command), value)
                .ok_or_else(|| "an answer to another command than a batch".into()),
            Err(error) => Err(protocol::describe(&error).into()),
        };
        let mut failed = Vec::new();
        match results {
            Ok(results) => {
                for (&index, result) in batch.iter().zip(results) {
                    let queued = &mut commands[index];
                    match result
                        .map(|value| self.interpret_reply(&queued.command, Ok(value), asked))
                    {
                        Some(reply) => queued.reply.answer(reply, answered),
                        None => failed.push(index),
                    }
                }
            }
            Err(cause) => {
                self.end(Cause::Broken);
                let fault = Fault::Broken { cause };
                for index in batch {
                    commands[*index].reply.answer(Err(fault.clone()), answered);
                }
            }
        }
        failed
    }
}

/// Whether a negative reply to this command means that a held lock is gone. A primary that was just
/// demoted also replies negatively, without an error, once it has synced with its successor. So the
/// pipeline ends with a write, and a `READONLY` error to that write replaces the reply (S14).
fn expects_held_key(queued: &QueuedCommand) -> bool {
    matches!(queued.command.action, Action::Check | Action::Extend { .. })
}
