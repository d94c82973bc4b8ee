//! Writes commands to a connection as one pipeline, and delivers the replies.

use std::mem;
use std::sync::atomic::Ordering;

use ::redis::{RedisResult, Value};

use super::batch::Batches;
use super::encoding::Form;
use crate::core::Moment;
use crate::master::redis::session::{Queued, Session};
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{Action, Fault};

/// When a pipeline was sent, and when it was answered.
type Times = (Moment, Moment);

impl Session {
    /// Sends these commands, those for one key in order (S7), and delivers the replies.
    pub(crate) async fn exchange(&self, commands: Vec<Queued>) {
        let mut refused = self.send_first(commands).await;
        while !refused.is_empty() {
            refused = self.send_again(refused).await;
        }
    }

    /// Sends commands in their cheapest form. Returns those that must be [sent again](Self::send_again).
    pub(crate) fn send_first(&self, commands: Vec<Queued>) -> impl Future<Output = Vec<Queued>> {
        let batches = match self.capabilities.takes_scripts() && !self.is_sharded() {
            true => self.batching.allowed(),
            false => Batches::NONE,
        };
        self.send(commands, batches, false)
    }

    /// Sends refused commands singly. If the server has lost the scripts, they go in full, and are loaded again.
    pub(crate) async fn send_again(&self, refused: Vec<Queued>) -> Vec<Queued> {
        let has_lost_scripts = self.has_lost_scripts.swap(false, Ordering::Relaxed);
        let sending = self.send(refused, Batches::NONE, has_lost_scripts);
        match has_lost_scripts {
            true => tokio::join!(protocol::load(&self.connection), sending).1,
            false => sending.await,
        }
    }

    /// Sends one pipeline. Returns the commands that the server refused, and that can be sent in another form.
    async fn send(
        &self,
        mut commands: Vec<Queued>,
        batches: Batches,
        in_full: bool,
    ) -> Vec<Queued> {
        commands.retain(|queued| queued.command.action.is_release() || queued.reply.is_awaited());
        if commands.is_empty() {
            return commands;
        }
        for queued in &mut commands {
            self.bind_to_server(&mut queued.command);
            queued.reply.set_margin(queued.command.server.margin);
        }
        let form = Form {
            capabilities: self.capabilities,
            in_full: in_full || !self.capabilities.knows_scripts,
            batches,
            checks_role: self.can_be_demoted() && commands.iter().any(expects_held_key),
        };
        let clock = self.record.eligibility.clock;
        let asked = clock.now();
        let mut connection = self.connection.clone();
        if let [only] = &mut *commands
            && !form.checks_role
            && !form.is_tracked(&only.command)
        {
            // A single command is cheaper for the redis crate than a pipeline.
            let cmd = form.cmd(&only.command);
            let answer = connection.send_packed_command(&cmd).await;
            drop(cmd);
            if self.deliver(only, answer, (asked, clock.now()), form) {
                commands.clear();
            }
            return commands;
        }
        let plan = form.plan(&commands, &self.record.eligibility.key_prefix);
        let answers = connection.send_packed_commands(&plan.pipeline, 0, plan.pipeline.len());
        let answers = answers.await;
        let times = (asked, clock.now());
        let refused = self.deliver_all(&mut commands, plan.calls(), answers, times, form);
        // The vector is kept, because it becomes the link's next queue.
        commands.clear();
        commands.extend(refused);
        commands
    }

    /// Delivers the replies to a pipeline. Returns the commands to send again.
    fn deliver_all<'a>(
        &self,
        commands: &mut [Queued],
        calls: impl Iterator<Item = &'a [usize]>,
        answers: RedisResult<Vec<Value>>,
        times: Times,
        form: Form,
    ) -> Vec<Queued> {
        let mut answers = answers.map(Vec::into_iter);
        let read_only = match &mut answers {
            Ok(answers) if form.checks_role => answers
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
            if form.is_tracked(&first.command) {
                // The reply to `CLIENT CACHING`.
                let _ = next();
            }
            let answer = match (next(), &read_only) {
                (_, Some(refusal)) if expects_held_key(first) => refusal.clone(),
                (answer, _) => answer,
            };
            if call.len() > 1 {
                refused.extend(self.deliver_batch(commands, call, answer, times));
            } else if !self.deliver(first, answer, times, form) {
                refused.push(call[0]);
            }
        }
        let take = |index: usize| Queued {
            command: commands[index].command.clone(),
            reply: mem::take(&mut commands[index].reply),
        };
        refused.into_iter().map(take).collect()
    }

    /// Whether the server may become a replica that still answers reads. A cluster node redirects them.
    fn can_be_demoted(&self) -> bool {
        self.status.overlaps.is_some() && !self.status.is_cluster_node
    }

    /// Delivers the reply and returns true, or replaces the command with its fallback and returns false.
    fn deliver(
        &self,
        queued: &mut Queued,
        answer: RedisResult<Value>,
        (asked, answered): Times,
        form: Form,
    ) -> bool {
        if let Some(fallback) = self.fallback(&queued.command, &answer, form.in_full) {
            queued.command = fallback;
            return false;
        }
        let reply = self.read(&queued.command, answer, asked);
        queued.reply.answer(reply, answered);
        true
    }

    /// Delivers the result of each lock. Returns the positions of the commands to resend singly. If the server refused the batch,
    /// that is all of them, because the cause may be one forbidden or migrating key.
    fn deliver_batch(
        &self,
        commands: &mut [Queued],
        batch: &[usize],
        answer: RedisResult<Value>,
        (asked, answered): Times,
    ) -> Vec<usize> {
        if let Some(error) = ServerError::of_answer(&answer) {
            self.note_sharding(error);
            return batch.to_vec();
        }
        let results = match answer {
            Ok(value) => self
                .batching
                .results(batch.iter().map(|index| &*commands[*index].command), value)
                .ok_or_else(|| "an answer to another command than a batch".into()),
            Err(error) => Err(protocol::describe(&error).into()),
        };
        let mut failed = Vec::new();
        match results {
            Ok(results) => {
                for (&index, result) in batch.iter().zip(results) {
                    let queued = &mut commands[index];
                    match result.map(|value| self.read(&queued.command, Ok(value), asked)) {
                        Some(reply) => queued.reply.answer(reply, answered),
                        None => failed.push(index),
                    }
                }
            }
            Err(cause) => {
                self.mark_broken();
                let fault = Fault::Broken { cause };
                for index in batch {
                    commands[*index].reply.answer(Err(fault.clone()), answered);
                }
            }
        }
        failed
    }
}

/// Whether a no to this command means that a held lock is gone. A primary that was just demoted replies no without an error, once it
/// has its successor's keys. So a write follows in the same pipeline, and its refusal replaces the reply (S14).
fn expects_held_key(queued: &Queued) -> bool {
    matches!(queued.command.action, Action::Check | Action::Extend { .. })
}
