//! What servers do: execute commands, and take each other's place. Overlaps and quarantines come
//! from the core's `History`.

use crate::core::Overlaps;

use super::state::{Command, SERVERS, Server, State, TOKENS};
use super::{Kind, Mistake, Reclaim};
use crate::small_models::grant::Change;
use crate::small_models::ticks;

impl Reclaim {
    pub(super) fn restart(&self, state: &mut State, position: usize) -> Option<()> {
        let old = state.servers[position]?;
        state.servers[position] = Some(Server {
            lingers: old.lingers,
            ..self.successor(old, Change::Restart)
        });
        state.disconnect(position);
        state.update_origins(|origin| {
            origin.has_restarted |= usize::from(origin.failovers) == position
        });
        Some(())
    }

    pub(super) fn fail_over(
        &self,
        state: &mut State,
        change: Change,
        replicated: bool,
    ) -> Option<()> {
        let old = state.servers[0].as_mut()?;
        old.lingers = match change {
            Change::Forced => self.forced_overlap?,
            _ => self.overlap,
        };
        let new = Server {
            keys: if replicated { old.keys } else { [0; TOKENS] },
            ..self.successor(*old, change)
        };
        state.servers.rotate_right(1);
        state.servers[0] = Some(new);
        // Further failovers change nothing for a server that is two before all that still serve.
        state.update_origins(|origin| {
            origin.failovers = (origin.failovers + 1).min(SERVERS as u8 + 1)
        });
        Some(())
    }

    fn successor(&self, old: Server, change: Change) -> Server {
        let mut overlaps = Overlaps {
            restart: ticks(self.restart_overlap.unwrap_or(self.overlap)),
            planned: ticks(self.overlap),
            forced: ticks(self.forced_overlap.unwrap_or(self.overlap)),
        };
        let running = match (self.mistake, change) {
            (Some(Mistake::RestartEndsOverlap), Change::Restart) => {
                overlaps.restart = ticks(0);
                0
            }
            (Some(Mistake::FailoverEndsOverlap), Change::Planned) => 0,
            _ => old.overlap,
        };
        let (overlap, quarantine) =
            change.term(running, overlaps, self.max_ttl.unwrap_or(self.ttl));
        Server {
            overlap,
            quarantine,
            ..Server::default()
        }
    }

    /// Executes a command that gives the key this life, and says whether the reply is a yes.
    pub(super) fn execute(
        &self,
        state: &mut State,
        client: usize,
        at: usize,
        command: Command,
        life: u8,
    ) -> bool {
        let keys = &mut state.servers[at].as_mut().unwrap().keys;
        let yes = match command {
            Command::Extend => keys[client] > 0,
            _ if keys[client] > 0 => self.kinds[client] == Kind::Shared,
            _ => (0..TOKENS).all(|token| keys[token] == 0 || !self.conflict(client, token)),
        };
        if !yes {
            return false;
        }
        keys[client] = keys[client].max(life);
        if self.snapshots {
            state.saved[client] = state.saved[client].max(life);
        }
        if self.kinds[client] == Kind::Fenced {
            self.count_token(state, at, command);
        }
        true
    }

    /// A server's first count comes from its clock, which is behind by anything less than the TTL.
    fn count_token(&self, state: &mut State, at: usize, command: Command) {
        let by_clock = state.clocks_behind_for == 0;
        let counter = &mut state.servers[at].as_mut().unwrap().counter_is_ahead;
        if command == Command::Restore && self.makes(Mistake::RestoreCounts) {
            counter.get_or_insert(by_clock);
        } else if command == Command::Take {
            state.token_went_back |= !*counter.get_or_insert(by_clock);
            state.clocks_behind_for = self.ttl;
            for (position, server) in state.servers.iter_mut().enumerate() {
                if let Some(Server {
                    counter_is_ahead: Some(ahead),
                    ..
                }) = server
                {
                    *ahead = position == at;
                }
            }
        }
    }
}
