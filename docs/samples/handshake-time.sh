#!/bin/sh
# Prints a server's time for one handshake, for "Many clients" in docs/operations.md:
#
#     handshake-time.sh -h HOST -p PORT --tls --cacert CA_FILE --user USER -a PASSWORD
#
# Leave out what your login doesn't need. Add `--cert FILE --key FILE` if the server requires client
# certificates. The user needs +info and +ping.
#
# Use an idle server of the same kind as yours, because the 500 handshakes delay other clients. If
# the host name has several IP addresses, multiply the result by their number, because a client
# starts a TLS handshake with each of them. `openssl speed` is no substitute: it measures only the
# signature, and a handshake can take many times as long.
set -eu

# The seconds of CPU time that the server has used.
used() {
    redis-cli --no-auth-warning "$@" INFO cpu |
        awk -F: '/^used_cpu_(user|sys):/ { sum += $2; found = 1 } END { printf "%f", sum; exit !found }'
}

fail() {
    echo "$1" >&2
    exit 1
}

export LC_ALL=C
before=$(used "$@") || fail "can't read INFO cpu: check the address, the TLS options and the login"
redis-benchmark "$@" -k 0 -c 8 -n 500 ping | grep -q ' 500 requests completed' ||
    fail "redis-benchmark did not complete its 500 connections"
after=$(used "$@") || fail "can't read INFO cpu again"
# Each of the library's connections costs the server about 0.5 ms more than one of these.
awk "BEGIN { printf \"%.1f ms\n\", ($after - $before) * 1000 / 500 + 0.5 }"
