//! The sections of `--help` that follow a subcommand's options: details of supervision, the risks,
//! the states of a lock, and the fields of `--json`.

use crate::exit;

pub fn of_run() -> String {
    [SUPERVISION, RUN, exit::HELP].join("\n\n")
}

pub fn of_status() -> String {
    [RISKS, STATUS, exit::HELP].join("\n\n")
}

const SUPERVISION: &str = "\
Supervision:
  Allow the command ten processes, plus one for each configured Redis server. `ulimit -u` and a
  container's pids limit must cover these and the job's processes.

  With --once, --once-per or --min-hold, a host whose limits are too low, or that lacks the
  program, leaves the job to the other hosts.

  After a normal exit, background processes keep the lock, also under su, setsid or nohup, and the
  command names them after 2s. --time-limit, a lost lock and a signal that cancels the job end them.
  After such a signal, the command exits with 128 + the signal's number. They can't read from the
  terminal once the program has exited.

  After any other exit, all the job's processes, daemons too, get a second to end, then SIGTERM,
  and SIGKILL 10s later. An exit is not normal if the program:
  - is killed by a signal, or exits with 129, 130, 131 or 143, which report one;
  - exits after the job was cancelled: by SIGTERM or SIGINT to the command, or on a terminal by
    Ctrl-C, Ctrl-\\, SIGHUP or SIGQUIT;
  - fails after another forwarded signal, which may mean a reload;
  - runs with --single-child, and fails or exits after any such signal.

  A signal that the program ignores or never gets doesn't count, except SIGTERM or SIGINT to the
  command. The command can't see a signal that is sent straight to the program, so let a trap end
  with `exit 143`. Nor can it see Ctrl-C if the job has passed the terminal on, as an interactive
  shell does. Outside Linux, it sees no Ctrl-C while the job has the terminal, and ignored signals
  count. In $(…), where shells ignore Ctrl-Z, the job keeps running.

  The command finds descendants that have left the job's process group, as with setsid, only on
  Linux. If the command is killed, those that are less than a second old may survive even there.

  A password in --masters shows in the process list only while the command starts. But a shell
  that stays, such as cron's, shows its own command line, so prefer --password-file.

  If the command is process 1 of a container, it reaps orphaned processes, as an init process does.

  If stderr is blocked or full, the command drops its own messages and goes on supervising. It
  later says how many it has dropped.

  A `redquorum run` inside the job exits with 75 if it asks for the same lock, which it recognises
  by the variable REDQUORUM_HELD. To let it wait in the background instead, give the outer command
  -o, and start the inner one with `env -u REDQUORUM_HELD`. Without -o, both would wait for ever.";

const RUN: &str = r#"JSON:
  With --json, an error is {"error": …} on stderr. Lines of {"notice": …} may come before it. Most
  notices need --verbose. Without it, `run` prints only what it is waiting for if the wait has no
  limit, that too few masters have recorded a job's success, and how many messages it has dropped.
  If it gets the lock, it also warns of the risk key-prefix, names the
  background processes that keep the lock, and says why it ends the processes of a program that has
  exited with 0, or does not count its run.

  An error can also have the field `reason`. It tells a script what happened, even if -E or
  --done-exit-code has replaced the exit status:
  already_ran  The job was not started, because its period or --once name already has a marker.
  running      The job was not started, because another host is running it with --until-success
               for the same period or name.
  blocked      The job was not started for another cause, for example because an earlier run
               still holds the lock.
  time_limit   The job was stopped at its --time-limit."#;

const RISKS: &str = "\
Risks, by their names for --accept-risk:
  `run` refuses to start under these:
  atomicity      A master is Garnet, Kvrocks, Upstash or an active replica of KeyDB. It may grant
                 a lock twice, or let a lock overwrite your data.
  calendar       The period of --once-per looks like months or a year, as 30d does. Periods
                 don't follow the calendar, so use --once instead.
  eviction       A master can evict any key, so --once, --once-per and --min-hold are refused.
                 Or its ledger is full, so a new run of --once or --once-per is refused. If it
                 can evict locks unnoticed, every run is refused once it has evicted a key.
                 With the risk accepted, a job can run twice, and `run` skips the quarantine
                 after an evicted ledger, in which a lock can then get two holders.
  expiry         DEL is renamed on a master. That master may still record expiries as DEL in its
                 append-only file, and then can't restart from the file.
  identity       A master's address leads to several unrelated servers. Or its INFO is forbidden
                 or has no ids, so it may be the same server as another master. A single such
                 master gets only a warning, as does one whose INFO lacks master_replid. Accepting
                 the risk hides those warnings too, but `status --strict` still fails if it
                 finds unrelated servers behind one host name.
  key-prefix     A master is a cluster node, whose keys get a hash tag in clients that have the
                 setting `cluster`. `status` also reports this risk if it finds other clients,
                 but none with the command's key prefix.
  odd-prefix     The key prefix has quotes, white space, a comment, an invisible character or
                 unexpanded text such as $APP, as an env file can leave them. They are a part
                 of each key, so accept this risk only if all clients have them. The other
                 subcommands refuse such a prefix too.
  relative-name  The lock's name begins with ./ or ../, so a run that spells the path
                 differently takes another lock.

  `run` warns of this one:
  persistence    The masters may lose a run's marker in a restart or crash, and the job would
                 then run again.

  Only `status` checks these:
  failover       After a failover, the old primary can go on granting locks beside the new one.
  insecure       A URL has #insecure, so the server's certificate is not verified.
  max-pause      max-pause is set, so a lock can get a second holder after a restart or failover.
  no-quarantine  The quarantine is off, so any lock can get a second holder after a restart or
                 failover.
  permissions    A master's ACL forbids some kinds of lock, or the listing of locks. Accept this
                 risk if you don't use those features. --strict then also passes if the ACL
                 forbids `run`, so try that with `redquorum run check -- true`.
  sentinels      `status` can't confirm that enough sentinels reach each other. A failover may
                 therefore not happen, or the clients may miss it.";

const STATUS: &str = "\
Clients:
  Without the permission +client|list, --strict can pass although the clients disagree. Unrelated
  services may share a server, so other key prefixes give a warning only if no client has yours.

JSON fields:
  `quorum`           whether enough masters can grant locks
  `needed`           the number of masters in a quorum
  `tolerance`        how many more servers may fail
  `survives`         whether locks would survive a `restart`, a `planned_failover`, a `crash` and
                     `memory_pressure`; each is an object with an `answer` (yes, no or unknown)
                     and a `detail`
  `markers_survive`  the same for markers, without `planned_failover`
  `runbook`          the headings of the runbook's procedures that fit your masters
  `warnings`         the warnings
  `unaccepted`       the warnings that make --strict fail; each has a `warning`, and a `risk`,
                     which is the name for --accept-risk, or null if it can't be accepted
  `masters`          each has `address`, `server`, `connected`, `votes`, `fault`, `warnings`,
                     `age_seconds` and `latency_ms`; `votes` says whether the master can grant
                     locks, and the rustdoc of `MasterState` explains the other fields
  `clients`          groups of processes with the same settings and version; each group has
                     `key_prefix`, `databases`, `settings`, `version`, `processes` (each with
                     `owner` and `pid`), `masters` (how many it is configured with) and `seen_on`
                     (on how many masters its connections were found)
  `clients_faults`   the masters whose clients could not be listed
  `unknown_connections`
                     how many connections belong to other programs";

pub const WHO: &str = "\
States of a run:
  succeeded  The program exited with 0, or the library's section returned Ok.
  failed     The run ended in any other way, and its process could still record that.
  started    The run is still going on, its process has died, or its client records no result.

  A failed run of --until-success has no marker, and shows only as the last failure. A run whose
  process was killed does not show there, and a full cache can evict the record.

JSON fields:
  `lock`, `lock_escaped`, `key`, `state`, `fault`, `holders`, `markers`, `last_success`,
  `last_failure`, `missing_masters`
  Each holder has `owner`, `token`, `remaining_seconds`, `permit`, `state`, `host`, `pid` and
  `since`.

  The lock's `state` is free, held or unclear, and the exit status is 0 for all three. Only
  unclear comes with a `fault`, which gives the cause.

  `owner` is the holder's label: by default the name of its program, or for this command that of
  its host. `token` is the value of the lock's key, not a fencing token. If the key may belong to
  another library, its value may be private, so the command prints that value only in this field.

  `since` is when the holder acquired the lock, in UTC by its own clock. `host`, `pid` and `since`
  are null if the key lacks them, as for a detached lock.

  `last_success` and `last_failure` are null unless the masters remember such a run. Each has
  `owner`, `host`, `pid` and `since` as a holder does, `run`, `period_start` and `period_seconds`
  as a marker does, and the `count` of how often that run has ended so.

  Each marker has the same fields as a lock of `list`. If the masters can't be scanned, `markers`
  is null, and `markers_fault` says why. The JSON is printed only when the scan ends. The holders
  are read after the scan, so that they are current. `lock_escaped` and `missing_masters` are as
  for `list`.";

pub const LIST: &str = "\
Names:
  A byte that is not UTF-8 or is part of an invisible character is printed as \\xNN, and so is a
  space at either end of a name, or a dash at its start. `who`, `list`, `top` and `unlock` accept a
  name in that form. A backslash is printed as \\x5c where it would begin such an escape, and
  otherwise stands for itself. `run` takes its name literally.

Slow masters:
  Once a quorum has finished the scan, the other masters get one more second, and half of the time
  that the quorum took. `list`, `who` and `top` name the masters that they have left out. They still
  show every held lock, but not a marker that only those masters have.

JSON fields:
  `key_prefix`, `locks`, `missing_masters`
  Each lock has `lock`, `lock_escaped`, `kind`, `waiters`, `holders`, `run`, `run_state`,
  `period_start` and `period_seconds`. The holders are as for `who`.

  `lock_escaped` is the name as the table has it. Pass that one to `who` or `unlock`, because
  `lock` lacks the bytes that are not UTF-8.

  The `locks` include every marker, with its `run_state`: started, succeeded or failed. A marker of
  --once NAME has that name in `run`, and one of --once-per has its period in `period_start` and
  `period_seconds`. Otherwise these fields are null.

  `missing_masters` has the `address` and `fault` of each master that has failed, or was too far
  behind the others.";

pub const UNLOCK: &str = "\
JSON fields:
  `lock`, `lock_escaped`, `key`, `holders`, `removed`, `markers`, `missing_masters`

  The fields other than `removed` are as for `who`, and so is `markers_fault`. The lock is freed
  before the scan for markers, but the JSON is printed only after it.

  Without a name, the fields are `key_prefix`, `locks` and `removed`. The `locks` are as for `list`,
  with only the selected holders.";

pub const TOP: &str = "\
A lock that is held only between two samples is not seen.

Columns:
  age       For how long the current holder has had the lock. Without a process, it is the time
            since `top` first saw that holder.
  changes   The number of new holders that `top` has seen.
  extended  A recent extension shows that the holder's process is alive.
  left      If the extensions have stopped, the lock expires after this time.
  process   The holder's process and host, if the lock states them.

States:
  stuck   The lock has had the same holder for --stuck-after, and other processes are waiting for
          it. A semaphore is stuck only if each current holder has had its permit for that long.
  long    The lock has had the same holder for --stuck-after, but no other process is queued for
          it. Tasks in the holder's own process, or clients that poll, may still be waiting.
  hot     At least three of the last ten samples showed a new holder.
  held    The lock is in none of the other states, or its holder has finished and --min-hold
          keeps it taken.
  leader  The lock belongs to an elected leader, which holds it for ever on purpose.

JSON fields:
  `time`, `quorum`, `masters`, `fault`, `locks`, `missing_masters`
  Each lock has `lock`, `lock_escaped`, `kind`, `state`, `changes`, `waiters` and `holders`.
  Each holder has `name`, `host`, `pid`, `state`, `age_seconds`, `remaining_seconds` and
  `extended_seconds_ago`.

  Each sample is one object, on a line of its own. Its `quorum` and `masters` are as for `status`.
  If a scan fails, `fault` says why, and `locks` is null. `lock_escaped` and `missing_masters` are
  as for `list`.

Exit status:
  `top` exits with 69 if its user lacks the permission +scan, or if your settings list the
  nodes of a Redis Cluster as independent masters. With --count, it also exits with 69 if the
  last scan has failed.";
