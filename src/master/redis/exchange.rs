//! Writes commands to a connection as one pipeline, and delivers the replies.

use std::sync::atomic::Ordering;

use ::redis::{Pipeline, RedisResult, Value};

use super::protocol;
use super::session::{Queued, Session};
use crate::core::Moment;

impl Session {
    /// Sends these commands in order, and passes on the replies.
    pub(super) async fn exchange(&self, commands: Vec<Queued>) {
        let mut refused = self.send(commands, !self.capabilities.knows_scripts).await;
        while !refused.is_empty() {
            // Boxed, to keep the future of the common path small.
            refused = Box::pin(self.send_again(refused)).await;
        }
    }

    /// Sends commands whose scripts were refused, with the scripts in full. If the server has lost them, it is given all of them again.
    async fn send_again(&self, refused: Vec<Queued>) -> Vec<Queued> {
        if self.has_lost_scripts.swap(false, Ordering::Relaxed) {
            let load = protocol::load(&self.connection);
            return tokio::join!(load, self.send(refused, true)).1;
        }
        self.send(refused, true).await
    }

    /// Sends commands in one go, with their scripts in full or by hash. Gives back what can be sent in another way, since the
    /// server has refused a script.
    async fn send(&self, mut commands: Vec<Queued>, in_full: bool) -> Vec<Queued> {
        commands.retain(|queued| queued.command.action.is_release() || queued.reply.is_awaited());
        if commands.is_empty() {
            return commands;
        }
        for queued in &mut commands {
            self.make_own(&mut queued.command);
        }
        let clock = self.record.eligibility.clock;
        let asked = clock.now();
        let mut connection = self.connection.clone();
        if let [only] = &mut *commands
            && !self.is_tracked(&only.command)
        {
            // The redis crate has less to do then.
            let cmd = self.on_wire(&only.command, in_full);
            let answer = connection.send_packed_command(&cmd).await;
            drop(cmd);
            if self.pass_on(only, answer, (asked, clock.now()), in_full) {
                commands.clear();
            }
            return commands;
        }
        let pipeline = self.pipeline(&commands, in_full);
        let answers = connection.send_packed_commands(&pipeline, 0, pipeline.len());
        let mut answers = answers.await.map(Vec::into_iter);
        let times = (asked, clock.now());
        let mut next = || match &mut answers {
            Ok(answers) => Ok(answers.next().unwrap_or(Value::Nil)),
            Err(error) => Err(error.clone()),
        };
        commands.retain_mut(|queued| {
            if self.is_tracked(&queued.command) {
                // To the wish to be told.
                let _ = next();
            }
            !self.pass_on(queued, next(), times, in_full)
        });
        commands
    }

    /// Passes the reply on, unless the command can be sent in another way: it is that, then. The times are those at which it was
    /// sent, and answered.
    fn pass_on(
        &self,
        queued: &mut Queued,
        answer: RedisResult<Value>,
        (asked, answered): (Moment, Moment),
        in_full: bool,
    ) -> bool {
        if let Some(otherwise) = self.otherwise(&queued.command, &answer, in_full) {
            queued.command = otherwise;
            return false;
        }
        let reply = self.read(&queued.command, answer, asked);
        queued.reply.answer(reply, answered);
        true
    }

    fn pipeline(&self, commands: &[Queued], in_full: bool) -> Pipeline {
        let mut pipeline = Pipeline::with_capacity(commands.len());
        for Queued { command, .. } in commands {
            if self.is_tracked(command) {
                pipeline.add_command(protocol::track_next_read());
            }
            pipeline.add_command(self.on_wire(command, in_full).into_owned());
        }
        pipeline
    }
}
