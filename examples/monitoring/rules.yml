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
        # Without `idelta`, one sample would satisfy `for` if scrapes are a minute apart.
        expr: redquorum_no_quorum == 1 and idelta(redquorum_no_quorum[5m]) == 0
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
        expr: count by (job, master) (redquorum_master_down == 1 and idelta(redquorum_master_down[5m]) == 0)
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
        # This is more than one failed scrape, also if scrapes are a minute apart.
        for: 75s
        labels:
          severity: warning
        annotations:
          summary: 'No lock metrics come from {{ or $labels.instance "any target" }}.'
          description: >-
            Check that Prometheus lists the target as up, with the label locks="redquorum". If so,
            check that the service enables redquorum's feature `metrics`, and that its exporter
            uses `metrics` 0.24 or 0.25.

  # These rules compare the settings that all clients of a lock must share. To avoid false alarms,
  # spell the masters' addresses the same way in all instances of a job, and create `Redlock`s that
  # share a key prefix in the same order.
  - name: redquorum-settings
    rules:
      # A scope is one `Redlock` of one service. If a job has several services or environments, add
      # the label that tells them apart here.
      - record: redquorum:setting:in_use
        expr: label_join(redquorum_setting_info == 1, "scope", "/", "job", "namespace", "prefix")

      - record: redquorum:setting:instances_by_value
        expr: count by (scope, setting, value) (redquorum:setting:in_use)

      - record: redquorum:setting:instances
        expr: count by (scope, setting) (count by (scope, setting, instance) (redquorum:setting:in_use))

      # The usual values: those of half of the instances or more, and the most frequent ones.
      - record: redquorum:setting:usual
        expr: |
          redquorum:setting:instances_by_value >= on (scope, setting) group_left redquorum:setting:instances / 2
          or redquorum:setting:instances_by_value
            == on (scope, setting) group_left max by (scope, setting) (redquorum:setting:instances_by_value)

      # The values that at most half of the instances have. An instance that also has all usual
      # values only has an additional `Redlock` or master.
      - record: redquorum:setting:disputed
        expr: |
          redquorum:setting:in_use{setting!="master"}
          and on (scope, setting, value) (
            redquorum:setting:instances_by_value <= on (scope, setting) group_left redquorum:setting:instances / 2
          )
          unless on (scope, setting, instance) (
            count by (scope, setting, instance) (redquorum:setting:in_use and on (scope, setting, value) redquorum:setting:usual)
            == on (scope, setting) group_left count by (scope, setting) (redquorum:setting:usual)
          )

      # How many values some instance lacks.
      - record: redquorum:setting:unshared
        expr: |
          count by (scope, setting) (
            redquorum:setting:instances_by_value < on (scope, setting) group_left redquorum:setting:instances
          )

      # Lists of masters that differ by only one are safe, and normal during a rollout.
      - record: redquorum:setting:in_rollout
        expr: |
          redquorum:setting:disputed{setting="masters"}
          and on (scope) redquorum:setting:unshared{setting="master"} == 1
          unless on (scope) redquorum:setting:unshared{setting="server"} > 1

      - alert: RedquorumClientsDisagree
        expr: redquorum:setting:disputed unless redquorum:setting:in_rollout
        # This leaves time to roll out a new value, such as that of max_ttl.
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} has {{ $labels.setting }} "{{ $labels.value }}", but other instances of {{ $labels.job }} have
            "{{ range printf "topk(1, redquorum:setting:instances_by_value{scope=%q, setting=%q} unless on (scope, setting, value) redquorum:setting:in_use{instance=%q})" $labels.scope $labels.setting $labels.instance | query }}{{ .Labels.value }}{{ end }}".
          description: >-
            A lock can get two holders. Give all instances the same value, and check for work that
            was done twice. In `masters`, the number after a slash is the database. A `server` is
            where the listed sentinels or cluster nodes lead. The `quarantine` is max_ttl, or else
            ttl. A prefix with (2) is that of a second Redlock. `redquorum status` lists the processes
            that are connected to its masters, so one that is missing there uses other servers.

      - alert: RedquorumRolloutUnfinished
        expr: redquorum:setting:in_rollout
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has had one master more or less than other instances of {{ $labels.job }} for hours."
          description: >-
            Its masters are {{ $labels.value }}. Locks are still safe, but give all instances the
            same masters before you change the list again.
