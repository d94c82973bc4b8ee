groups:
  - name: redquorum
    rules:
      - alert: RedquorumLockStuck
        # If a job holds locks for longer on purpose, give it a rule with a higher limit.
        expr: redquorum_oldest_lock_age_seconds > 60
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has held a lock for {{ $value | humanizeDuration }}."
          description: >-
            Search this instance's log for "held for a minute", to get the lock's name.
            `redquorum top` shows whether others wait. If the work hangs, restart the instance.
            A drain keeps the hung lock until shortly before its limit.

      - alert: RedquorumLockLost
        # `increase` misses a loss before the first scrape, so in a new process any loss counts.
        expr: |
          increase(redquorum_hold_seconds_count{end!="released"}[10m]) > 0
          or (
            redquorum_hold_seconds_count{end!="released"} > 0
            and ignoring (end) time() - redquorum_start_time_seconds < 600
          )
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has lost a lock ({{ $labels.end }})."
          description: >-
            Search this instance's log for "lost", to get the lock's name and the cause. Then check
            whether its work was left half done, or was done twice.

      - alert: RedquorumNoQuorum
        expr: redquorum_no_quorum == 1
        # With the default TTL, a restart or failover pauses new locks for up to 35 s.
        for: 45s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} can get no locks, because too few masters vote."
          description: Run `redquorum status` on its host, to see why each master has no vote.

      - alert: RedquorumRequestsFailed
        expr: |
          increase(redquorum_requests_total{outcome="no_quorum"}[5m]) > 0
          or (
            redquorum_requests_total{outcome="no_quorum"} > 0
            and ignoring (outcome) time() - redquorum_start_time_seconds < 300
          )
        labels:
          severity: warning
        annotations:
          summary: "Requests of {{ $labels.instance }} have failed for lack of a quorum."
          description: >-
            Run `redquorum status`. If the masters vote again, search this instance's log for
            "quorum" to see what they answered.

      - alert: RedquorumMasterDown
        expr: count by (job, master) (redquorum_master_down == 1)
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.master }} is unreachable or refuses writes for {{ $value }} of the instances of {{ $labels.job }}."
          description: >-
            Run `redquorum status`, to see the cause and how many more masters may fail. Restart no
            other master until this one votes again.

      - alert: RedquorumNoMetrics
        expr: |
          (up{locks="redquorum"} unless on (job, instance) redquorum_start_time_seconds)
          or absent(up{locks="redquorum"})
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'No lock metrics come from {{ or $labels.instance "any target" }}.'
          description: >-
            Check that Prometheus lists the target as up, with the label locks="redquorum". If so,
            check that the service enables redquorum's feature `metrics`, and that its exporter
            uses `metrics` 0.24 or 0.25.
