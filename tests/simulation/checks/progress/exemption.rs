//! All exemptions of the checks of P1 to P4. Each is a condition of the rules, as stated in
//! `mod.rs` and the files that it lists.
//!
//! `make simulate` prints how often each exemption excused a failure, how often no other would
//! have, and a seed that shows it.

macro_rules! exemptions {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A reason why something that looks like a failure is none.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Exemption {
            $($(#[$doc])* $name,)*
        }

        impl Exemption {
            pub(super) const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

exemptions! {
    // A master that does not work.
    /// The master is down, or its packets are lost.
    Down,
    /// The master is in quarantine.
    NoVote,
    /// A connection to the master breaks.
    Break,
    /// An attempt to connect reaches `connect_timeout`.
    ConnectTimeout,
    /// Another value is at the key.
    OtherValue,

    // Time that counts against a limit.
    /// A stall of the master or the network, or a pause of the client.
    Stall,
    /// The round trips of the call itself.
    RoundTrips,
    /// Connecting takes 6 round trips.
    Connecting,
    /// Reconnecting after a break takes 7 round trips plus 100 ms.
    Reconnecting,
    /// Replacing a connection that died without a FIN or RST takes 11 round trips plus 750 ms.
    DeadConnection,
    /// The simulation rounds timers and packets up to ticks. This is its error of measurement.
    Rounding,

    // P1
    /// One quorum must work for T and a sixth of the TTL.
    BriefQuorum,
    /// The last 20 ms before the deadline are too late.
    LastMoment,
    /// A master that must be connected needs another T.
    TimeoutBeforeConnecting,
    /// A promoted replica is not the server that granted the lease, and the key had no margin.
    Promoted,
    /// After `max_hold` or a missed heartbeat, the lock is not auto-extended (S12).
    ExtensionsStopped,

    // P2, and the calls of P4 that report a lack of answers.
    /// Everything must also fit into half the TTL.
    HalfTtl,
    /// A master that was just silent adds 50 ms.
    JustSilent,
    /// A master that has become slower than 50 ms adds 50 ms.
    SlowedDown,
    /// A script that was flushed takes another round trip.
    ScriptFlush,
    /// A tie takes 4 round trips and 100 ms.
    Tie,
    /// Several rounds and ties need a TTL of 3 T.
    ShortTtl,
    /// Several rounds need the quorum for 2 T.
    SeveralRounds,
    /// A tie with `master_timeout` needs the quorum for 2 T.
    TieWithMasterTimeout,
    /// A call needs the quorum while it waits for the other masters.
    WaitForOthers,
    /// A request ended with its process or runtime, and may have been the winner.
    RequestEnded,

    // P3
    /// The extensions of each permit count separately.
    PermitExtensions,
    /// The releases that a master missed count for the time of its outage.
    MissedReleases,
    /// A connection that dies just after slow replies can take up to 5 s to replace.
    DeadAfterSlowReplies,
    /// Connecting to the master takes the waiter more than a poll interval.
    SlowToConnect,

    // `max_outage`
    /// The client was paused while its request waited.
    PausedRequest,
    /// A request gives up early if a quarantine will outlast the limit.
    QuarantineAhead,

    // P4
    /// A run starts one round trip after its marker is committed.
    RunAboutToStart,
    /// The command went to a dead connection, so it is true that its result is unknown (S5).
    LostReply,
    /// A shutdown has waited for the key's TTL, but an extension arrived after the lock's end.
    DelayedExtension,

    // Failovers
    /// The holder can't find the new primary 3 s before its deadline.
    PrimaryFoundLate,
    /// The new primary still refuses writes 3 s before the deadline.
    PrimaryWritableLate,
    /// A partition keeps the holder from the new primary.
    PrimaryOutOfReach,
    /// The client itself is paused or cut off.
    ClientFault,
    /// A second failover comes within a third of the TTL, or while a request waits.
    SecondFailover,
    /// A request waits only through a planned failover.
    UnplannedFailover,
}
