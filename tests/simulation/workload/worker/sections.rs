//! Runs sections under auto-extended locks.

use std::rc::Rc;
use std::time::Duration;

use redquorum::{HoldError, LeaseHandle, LossReason};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::heartbeat::Heartbeat;
use super::reservations::{Limits, Reservations};
use super::{Worker, outcome};
use crate::checks::drain;
use crate::checks::leases::Relied;
use crate::checks::progress::waiting::Waiter;
use crate::checks::reserved::UnfinishedWork;
use crate::engine::clock::{ms, now};
use crate::workload::lock_spec::{Kind, LockSpec};
use crate::workload::setting::Planted;

/// A section looks at its lease this often near the deadline.
const STEP: Duration = ms(10);

impl Worker {
    pub(super) async fn hold(&mut self, spec: LockSpec) {
        let wait = self.wait();
        let length = self.section_length();
        let max_hold = self.dice.chance(30).then(|| self.dice.millis(1, 3000));
        let mut request = self.request(&spec, wait);
        if let Some(max_hold) = max_hold {
            request = request.max_hold(max_hold);
        }
        let heartbeat = self
            .dice
            .chance(25)
            .then(|| Heartbeat::new(spec.ttl, &mut self.dice));
        let heartbeat = heartbeat.as_ref();
        if let Some(heartbeat) = heartbeat
            && self.world.setting.planted != Planted::NoHeartbeat
        {
            request = request.heartbeat(heartbeat.timeout);
        }
        let kind = spec.kind;
        let waiter = self.enter(&spec);
        let planted = self.world.setting.planted;
        let reservations = match planted {
            Planted::UnreservedWrite => Reservations::within_first_lease(spec.ttl),
            _ => Reservations::any(spec.ttl, &mut self.dice),
        };
        let limits = Limits {
            max_hold,
            heartbeat,
        };
        // The caller of some sections that reserve time gives up halfway (S17).
        let gives_up = matches!(planted, Planted::Nothing | Planted::UnreservedWrite)
            && !reservations.is_empty()
            && self.dice.chance(50);
        let has_begun = Notify::new();
        let giving_up = async {
            has_begun.notified().await;
            sleep(length / 2).await;
        };
        let section = async |lease: LeaseHandle| {
            has_begun.notify_one();
            tokio::select! {
                biased;
                () = self.section(spec, waiter, lease.clone(), length, heartbeat) => {}
                never = self.reserve(reservations, &lease, limits) => match never {},
            }
        };
        let limit = wait + length + self.rounds(6);
        let holding = async {
            match kind {
                Kind::Alone => request.hold(section).await,
                Kind::Fenced => request.fenced().hold(section).await,
                Kind::Shared => request.shared().hold(section).await,
                Kind::OneOf(permits) => request.one_of(permits).hold(section).await,
            }
        };
        let held = tokio::select! {
            biased;
            held = self.in_time("hold", limit, holding) => held,
            () = giving_up, if gives_up => return self.tell(format_args!("dropped it")),
        };
        if let Err(HoldError::Lost {
            reason: LossReason::MissedHeartbeat,
            ..
        }) = held
        {
            self.see_missed_beat(heartbeat);
        }
        self.see_end(held);
    }

    pub(super) async fn lead(&mut self, spec: LockSpec) {
        let spec = LockSpec::of(spec.resource, Kind::Fenced, spec.ttl);
        let election = self.redlock.election(&spec.resource).ttl(spec.ttl);
        let length = self.section_length();
        let waiter = self.enter(&spec);
        let leading = election.lead(|lease| {
            self.world.saw("a leader was elected");
            self.section(spec, waiter, lease, length, None)
        });
        if let Ok(led) = timeout(self.time_left(), leading).await {
            self.see_end(led);
        }
    }

    /// What runs under a lock. It is stopped before the lock is lost (S11).
    async fn section(
        &self,
        mut spec: LockSpec,
        waiter: Rc<Waiter>,
        lease: LeaseHandle,
        length: Duration,
        heartbeat: Option<&Heartbeat>,
    ) {
        self.world.waiters.borrow_mut().served(&self.world, &waiter);
        drop(waiter);
        // P1 does not apply to a section that hangs.
        spec.auto_extend = heartbeat.is_none_or(|heartbeat| heartbeat.gap.is_none());
        let working = self.work(&spec, lease.clone(), length);
        match heartbeat {
            None => working.await,
            Some(heartbeat) => tokio::select! {
                biased;
                () = working => {}
                never = self.beat(heartbeat, &lease, spec.ttl) => match never {},
            },
        }
    }

    pub(super) async fn work(&self, spec: &LockSpec, lease: LeaseHandle, length: Duration) {
        self.tell(format_args!("holds {spec:?}: {}", lease.token()));
        let _running = drain::Running::begin(&self.world, self.client);
        let _relied = Relied::on(&self.world, self.client, spec, lease.clone());
        self.expect_warning(spec, lease.clone());
        let section = UnfinishedWork::begin(&self.world, spec, lease.clone());
        self.work_for(&lease, length).await;
        section.finish();
    }

    pub(super) async fn work_for(&self, lease: &LeaseHandle, length: Duration) {
        let end = now() + length.min(self.time_left());
        while now() < end {
            sleep(STEP.max(lease.remaining() / 2).min(end - now())).await;
            if !lease.is_valid() {
                self.breaks(format_args!(
                    "S11: the section of {} goes on",
                    lease.token()
                ));
            }
        }
        drain::section_finished(&self.world, self.client);
    }

    pub(super) fn section_length(&mut self) -> Duration {
        self.dice.up_to(3 * self.world.setting.time_scale())
    }

    pub(super) fn see_end(&self, held: Result<(), HoldError<()>>) {
        self.tell(format_args!("held it: {}", outcome(&held)));
        match held {
            Ok(()) => self.world.saw("a section ran to its end"),
            Err(HoldError::Lock(error)) => self.see_refusal(&error),
            Err(HoldError::Lost { .. }) => self.world.saw("a section was stopped"),
            Err(HoldError::Shutdown) => drain::section_stopped(&self.world, self.client),
            Err(other) => self.breaks(format_args!("hold: {other}")),
        }
    }
}
