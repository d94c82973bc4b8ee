#!/usr/bin/env bash
# Hands the role of a Redis Sentinel group's primary to a replica, without losing a write.
#
#     sentinel-switchover.sh SENTINEL_HOST:PORT GROUP [options of redis-cli, such as --tls]
#
# The logins come from REDIS_USER and REDIS_PASSWORD, and SENTINEL_USER and SENTINEL_PASSWORD.
# It needs bash 5, timeout, and Redis 6.2 or later. See "Redis Sentinel" in docs/runbook.md.
#
# It logs in as an administrator, pauses all writes, and waits until every replica has caught up.
# Then it lets the sentinel promote one, and makes the other servers follow it. It gives up if the
# failover has not begun after a second of that pause. The key sentinel-switchover:<primary> keeps a
# second script out for 5 s. If the script stalls for 2 s after it has asked for the failover, it
# exits with 2, and new locks pause for the full 20 s. Writes can then be lost. A busy host can be
# that slow with TLS, because each command needs a new handshake.
#
# If the sentinel knows a replica by another name than the replica announces, the script first sends
# it SENTINEL RESET, and waits some seconds until it has found the group again. After a server has
# rejoined as a replica, it waits for up to 15 s until all sentinels know that.
#
# While it changes the roles, it ignores Ctrl-C and SIGTERM. After a SIGKILL, the pause ends within
# 3 s, and the sentinels may carry out a plain failover. Then use CONFIG SET and CONFIG REWRITE to
# restore repl-ping-replica-period on the old primary, which the script raises during the pause.
#
# Exit status: 0 done, 1 refused, 2 the failover was requested and the group needs a look.
set -uo pipefail

if (($# < 2)); then
    echo "usage: $0 SENTINEL_HOST:PORT GROUP [options of redis-cli]" >&2
    exit 1
fi
sentinel=$1
group=$2
options=("${@:3}")

# call USER PASSWORD HOST:PORT COMMAND...
call() (
    # Valkey's redis-cli prefers the second variable.
    unset REDISCLI_AUTH VALKEYCLI_AUTH
    [[ -z $2 ]] || export REDISCLI_AUTH=$2
    # Under BusyBox's timeout, redis-cli ignores SIGTERM whenever this script does.
    exec timeout -s KILL 2 redis-cli -e --raw -h "${3%:*}" -p "${3##*:}" ${1:+--user "$1"} \
        "${options[@]}" "${@:4}" </dev/null
)
server() { call "${REDIS_USER-}" "${REDIS_PASSWORD-}" "$@"; }
tell() { server "$@" >/dev/null; }
info() { server "$1" INFO replication | sed -n "s/^$2:\([[:print:]]*\).*/\1/p"; }
setting() { server "$1" CONFIG GET "$2" | tail -n 1; }
watcher() { call "${SENTINEL_USER-}" "${SENTINEL_PASSWORD-}" "$@"; }
ask() { watcher "$sentinel" SENTINEL "$1" "$group"; }
field() { awk -v name="$1" 'NR % 2 { key = $0; next } key ~ "^(" name ")$"'; }
primary() { ask GET-MASTER-ADDR-BY-NAME | paste -sd: -; }
replicas() { ask REPLICAS | field name | tr -d '[]'; }
peers() { ask SENTINELS | field 'ip|port' | paste -d: - -; }
millis() { echo $((${EPOCHREALTIME/[.,]/} / 1000)); }

# fail STATUS MESSAGE
fail() {
    echo "$group: $2" >&2
    exit "$1"
}

# within MILLISECONDS COMMAND...: repeats the command until it succeeds.
within() {
    local end=$(($(millis) + $1))
    until "${@:2}"; do
        (($(millis) < end)) || return 1
        sleep 0.02
    done
}

is_healthy() (
    ask CKQUORUM >/dev/null || fail 1 "$sentinel does not confirm a quorum of sentinels"
    for list in MASTER REPLICAS SENTINELS; do
        flags=$(ask $list | field flags) || fail 1 "$sentinel does not answer"
        [[ $flags != *,* ]] || fail 1 "SENTINEL $list shows ${flags//$'\n'/ }"
    done
    # The flags come late, and a sentinel in TILT mode would fail over long after the pause.
    for peer in "$sentinel" $(peers); do
        [[ $(watcher "$peer" INFO sentinel) == *sentinel_tilt:0* ]] ||
            fail 1 "the sentinel $peer hangs, or is in TILT mode"
    done
    [[ $(info "$1" role) == master ]] || fail 1 "$1 does not answer as the primary"
    for replica in $(replicas); do
        [[ $(info "$replica" master_link_status) == up ]] || fail 1 "$replica does not replicate"
        [[ -z $(setting "$replica" masterauth) || -n $(setting "$1" masterauth) ]] ||
            fail 1 "$1 has no masterauth, so it could not become a replica"
    done
    count=$(ask REPLICAS | field runid | sort -u | grep -c .)
    [[ $count != 0 && $(info "$1" connected_slaves) == "$count" ]] ||
        fail 1 "$1 has no replica, or others than the sentinel lists"
)

# Whether the sentinel knows a replica by another name than the one that the replica announces.
has_alias() {
    [[ $(watcher "$sentinel" SENTINEL CONFIG GET announce-hostnames) != *no ]] || return 1
    announced=$(info "$old" 'slave[0-9]*')
    for replica in $(replicas); do
        [[ $announced == *"ip=${replica%:*},port=${replica##*:},"* ]] || return 0
    done
    return 1
}

# A sentinel that still takes a replica for a primary would demote it again after its promotion.
know_the_roles() {
    for peer in "$sentinel" $(peers); do
        roles=$(watcher "$peer" SENTINEL REPLICAS "$group" | field 'flags|role-reported' | paste -d: - -)
        [[ $roles != *slave:master* ]] || return 1
    done
}

has_found_all() { [[ $(peers | wc -l) == "$peer_count" ]] && is_healthy "$old"; }

# The sentinel may promote any of the replicas, so all need the last write.
have_caught_up() {
    for replica in $candidates; do
        [[ $(info "$replica" master_repl_offset) == "$offset" ]] || return 1
    done
}

find_promoted() {
    for new in $candidates; do
        [[ $(info "$new" role) != master ]] || return 0
    done
    return 1
}

is_announced() { [[ $(primary) == "$new" ]]; }

resume() {
    tell "$old" CLIENT UNPAUSE
    tell "$old" CONFIG SET repl-ping-replica-period "$ping_period"
}

trap 'fail 1 "interrupted: nothing was changed"' HUP INT TERM
((BASH_VERSINFO[0] >= 5)) || fail 1 "this script needs bash 5"
old=$(primary) || fail 1 "can't ask $sentinel: check the arguments and SENTINEL_PASSWORD"
[[ -n $old ]] || fail 1 "$sentinel knows no such group"
within 15000 know_the_roles 2>/dev/null ||
    fail 1 "nothing was changed: a sentinel takes a replica for a primary: see their logs"
is_healthy "$old" || fail 1 "nothing was changed: check the logins, and repair the group"
# A sentinel soon lists such a replica twice, and after promoting it would make it follow itself.
if has_alias; then
    peer_count=$(peers | wc -l)
    ask RESET >/dev/null || fail 1 "$sentinel has two names for a replica: run SENTINEL RESET there"
    within 30000 has_found_all 2>/dev/null ||
        fail 1 "$sentinel has not found the whole group again after SENTINEL RESET: see its log"
fi
candidates=$(replicas) || fail 1 "$sentinel does not answer"
# A second script would end the pause of the first.
[[ $(server "$old" SET "sentinel-switchover:$old" 1 NX PX 5000) == OK ]] ||
    fail 1 "nothing was changed: $old refuses writes, or another switchover began within 5 s"
ping_period=$(setting "$old" repl-ping-replica-period) ||
    fail 1 "$old refuses CONFIG GET: use an administrator's login"

# A switchover that stops halfway can lose writes, so signals are ignored from here on. After a
# SIGKILL, the pause ends by itself, and the sentinel completes a failover that it has begun.
trap '' HUP INT TERM
trap resume EXIT
# A ping to the replicas goes out despite the pause, and would look like a lost write.
tell "$old" CONFIG SET repl-ping-replica-period 1000000 || fail 1 "$old refuses CONFIG SET"
paused=$(millis)
tell "$old" CLIENT PAUSE 3000 WRITE || fail 1 "$old can't pause its writes"
offset=$(info "$old" master_repl_offset) || fail 1 "$old does not answer"
# The pause blocks the sentinels too. After down-after-milliseconds they would act by themselves.
within 500 have_caught_up || fail 1 "$replica lags by over 0.5 s: try again with less load"
(($(millis) - paused < 1000)) ||
    fail 1 "commands are too slow to finish within the pause: use an idle host near the servers"

if ! reply=$(ask FAILOVER 2>&1); then
    [[ ! $reply =~ NOGOOD|NOPERM|INPROG ]] || fail 1 "nothing was changed: $reply"
    fail 2 "$sentinel did not confirm the failover: see its log. $reply"
fi
within 10000 find_promoted 2>/dev/null ||
    fail 2 "no replica was promoted yet, and a late failover can lose writes: see the sentinel's log"
tell "$old" REPLICAOF "${new%:*}" "${new##*:}" || fail 2 "$old is left to the sentinels to demote"
resume
trap - EXIT
# The sentinel moves one replica a second, which is too slow for min-replicas-to-write.
for replica in $candidates; do
    [[ $replica == "$new" ]] || tell "$replica" REPLICAOF "${new%:*}" "${new##*:}"
done

# Do what the sentinel does to a primary that it demotes, so that other clients look it up again.
within 10000 is_announced || fail 2 "$sentinel does not name $new: see its log"
tell "$old" CLIENT KILL TYPE normal
tell "$old" CLIENT KILL TYPE pubsub
tell "$old" CONFIG REWRITE || echo "$group: configure $old as a replica before it restarts" >&2
trap 'fail 2 "interrupted: $new is the primary, but was not checked"' HUP INT TERM

(within 30000 is_healthy "$new" 2>/dev/null) || is_healthy "$new" ||
    fail 2 "$new is the primary, but the group needs repair"
[[ $(info "$old" second_repl_offset) == "$(info "$new" second_repl_offset)" ]] ||
    fail 2 "$new is the primary, but $old needed a full sync: its last writes may be lost"
echo "$group: $new has replaced $old, and has all its writes"
