# For `promtool test rules`: how many alerts fire at which time. `1x3` is four samples.
rule_files:
  - ../../../../examples/monitoring/rules.yml
evaluation_interval: 5s

tests:
  - name: the first loss of an old process
    interval: 5s
    input_series:
      - series: redquorum_start_time_seconds{instance="a"}
        values: -9000x200
      - series: redquorum_hold_seconds_count{instance="a", end="gone"}
        values: 0x11 1x188
    promql_expr_test:
      - expr: &LockLost count(ALERTS{alertname="RedquorumLockLost", alertstate="firing"})
        eval_time: 55s
        exp_samples: []
      - { expr: *LockLost, eval_time: 1m, exp_samples: [{ value: 1 }] }
      - { expr: *LockLost, eval_time: 10m45s, exp_samples: [{ value: 1 }] }
      - { expr: *LockLost, eval_time: 11m, exp_samples: [] }

  - name: a loss before the first scrape
    interval: 5s
    input_series:
      - series: redquorum_start_time_seconds{instance="a"}
        values: 0x200
      - series: redquorum_hold_seconds_count{instance="a", end="gone"}
        values: 1x200
    promql_expr_test:
      - { expr: *LockLost, eval_time: 0s, exp_samples: [{ value: 1 }] }
      - { expr: *LockLost, eval_time: 9m55s, exp_samples: [{ value: 1 }] }
      - { expr: *LockLost, eval_time: 10m, exp_samples: [] }

  - name: an old loss, and a restart with as many losses before its first scrape
    interval: 5s
    input_series:
      - series: redquorum_start_time_seconds{instance="a"}
        values: -9000x11 58x12
      - series: redquorum_hold_seconds_count{instance="a", end="gone"}
        values: 1x24
    promql_expr_test:
      - { expr: *LockLost, eval_time: 55s, exp_samples: [] }
      - { expr: *LockLost, eval_time: 1m, exp_samples: [{ value: 1 }] }

  - name: an old loss, a long gap in the scrapes, and a healthy restart
    interval: 5s
    input_series:
      - series: redquorum_start_time_seconds{instance="a"}
        values: -9000 stale _x178 -9000x11 958x12
      - series: redquorum_hold_seconds_count{instance="a", end="gone"}
        values: 3 stale _x178 3x11 0x12
    promql_expr_test:
      - { expr: *LockLost, eval_time: 15m, exp_samples: [] }
      - { expr: *LockLost, eval_time: 16m, exp_samples: [] }
      - { expr: *LockLost, eval_time: 17m, exp_samples: [] }

  - name: a request fails before the first scrape, and another later
    interval: 5s
    input_series:
      - series: redquorum_start_time_seconds{instance="a"}
        values: 0x100
      - series: redquorum_requests_total{instance="a", outcome="no_quorum"}
        values: 1x71 2x28
    promql_expr_test:
      - expr: &RequestsFailed count(ALERTS{alertname="RedquorumRequestsFailed", alertstate="firing"})
        eval_time: 0s
        exp_samples: [{ value: 1 }]
      - { expr: *RequestsFailed, eval_time: 5m, exp_samples: [] }
      - { expr: *RequestsFailed, eval_time: 6m, exp_samples: [{ value: 1 }] }

  - name: a lock is held for 70 s
    interval: 5s
    input_series:
      - series: redquorum_oldest_lock_age_seconds
        values: 0+5x14 0
    promql_expr_test:
      - expr: &LockStuck count(ALERTS{alertname="RedquorumLockStuck", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - { expr: *LockStuck, eval_time: 1m5s, exp_samples: [{ value: 1 }] }
      - { expr: *LockStuck, eval_time: 1m15s, exp_samples: [] }

  - name: the pause of a failover, and then an outage
    interval: 5s
    input_series:
      - series: redquorum_no_quorum
        values: 1x7 0x3 1x13
    promql_expr_test:
      - expr: &NoQuorum count(ALERTS{alertname="RedquorumNoQuorum", alertstate="firing"})
        eval_time: 35s
        exp_samples: []
      - { expr: *NoQuorum, eval_time: 1m45s, exp_samples: [] }
      - { expr: *NoQuorum, eval_time: 1m50s, exp_samples: [{ value: 1 }] }

  - name: two instances miss one master
    interval: 5s
    input_series:
      - series: redquorum_master_down{instance="a", master="m"}
        values: 1x7 0
      - series: redquorum_master_down{instance="b", master="m"}
        values: 1x7 0
    promql_expr_test:
      - expr: &MasterDown count(ALERTS{alertname="RedquorumMasterDown", alertstate="firing"})
        eval_time: 30s
        exp_samples: []
      - { expr: *MasterDown, eval_time: 35s, exp_samples: [{ value: 1 }] }
      - { expr: *MasterDown, eval_time: 40s, exp_samples: [] }

  - name: a slow restart, and then the end of a process
    interval: 5s
    input_series:
      - series: up{instance="a", locks="redquorum"}
        values: 0x10 1 0x15
      - series: redquorum_start_time_seconds{instance="a"}
        values: _x11 52 stale
    promql_expr_test:
      - expr: &NoMetrics count(ALERTS{alertname="RedquorumNoMetrics", alertstate="firing"})
        eval_time: 50s
        exp_samples: []
      - { expr: *NoMetrics, eval_time: 2m10s, exp_samples: [] }
      - { expr: *NoMetrics, eval_time: 2m15s, exp_samples: [{ value: 1 }] }

  - name: no target has the label
    interval: 5s
    input_series:
      - series: up{instance="a"}
        values: 1x15
    promql_expr_test:
      - { expr: *NoMetrics, eval_time: 1m10s, exp_samples: [] }
      - { expr: *NoMetrics, eval_time: 1m15s, exp_samples: [{ value: 1 }] }

  - name: at one scrape a minute, one sample shows a restart, and later ones an outage
    interval: 1m
    input_series:
      - series: redquorum_no_quorum{instance="a"}
        values: 0 1 0 0 1 1 1
      - series: redquorum_master_down{instance="a", master="m"}
        values: 0 1 0 0 1 1 1
      - series: up{instance="a", locks="redquorum"}
        values: 1 0 1 1 0 0 0
      - series: redquorum_start_time_seconds{instance="a"}
        values: -9000 stale 90 90 stale
    promql_expr_test:
      - expr: count(last_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 4m55s
        exp_samples: []
      - { expr: *NoQuorum, eval_time: 5m45s, exp_samples: [{ value: 1 }] }
      - { expr: *MasterDown, eval_time: 5m45s, exp_samples: [{ value: 1 }] }
      - { expr: *NoMetrics, eval_time: 5m45s, exp_samples: [{ value: 1 }] }
