# Like times.yml, for the rules that compare settings. These take hours, so the interval is longer.
rule_files:
  - ../../../../examples/monitoring/rules.yml
evaluation_interval: 1m

tests:
  - name: two instances disagree until one is restarted, and one in another namespace does not count
    interval: 1m
    input_series:
      - series: redquorum_setting_info{job="shop", instance="a", setting="key_prefix", value="lock:"}
        values: 1x8
      - series: redquorum_setting_info{job="shop", instance="b", setting="key_prefix", value="locks:"}
        values: 1x6 stale
      - series: redquorum_setting_info{job="shop", namespace="test", instance="c", setting="key_prefix", value="t:"}
        values: 1x8
    promql_expr_test:
      - expr: &Disagree count(ALERTS{alertname="RedquorumClientsDisagree", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - { expr: *Disagree, eval_time: 5m, exp_samples: [{ value: 2 }] }
      - { expr: *Disagree, eval_time: 7m, exp_samples: [] }

  - name: a rollout that adds a master is never finished
    interval: 1m
    input_series:
      - series: redquorum_setting_info{instance="a", setting="masters", value="m"}
        values: 1x360
      - series: redquorum_setting_info{instance="a", setting="master", value="m"}
        values: 1x360
      - series: redquorum_setting_info{instance="b", setting="masters", value="m,n"}
        values: 1x360
      - series: redquorum_setting_info{instance="b", setting="master", value="m"}
        values: 1x360
      - series: redquorum_setting_info{instance="b", setting="master", value="n"}
        values: 1x360
    promql_expr_test:
      - expr: &Unfinished count(ALERTS{alertname="RedquorumRolloutUnfinished", alertstate="firing"})
        eval_time: 5h59m
        exp_samples: []
      - { expr: *Unfinished, eval_time: 6h, exp_samples: [{ value: 2 }] }
      - { expr: *Disagree, eval_time: 6h, exp_samples: [] }

  - name: additional prefixes are not blamed, and don't hide a wrong one
    interval: 1m
    input_series:
      - series: redquorum_setting_info{instance="a", setting="key_prefix", value="lock:"}
        values: 1x5
      - series: redquorum_setting_info{instance="b", setting="key_prefix", value="lock:"}
        values: 1x5
      - series: redquorum_setting_info{instance="b", setting="key_prefix", value="mail:"}
        values: 1x5
      - series: redquorum_setting_info{instance="c", setting="key_prefix", value="lock:"}
        values: 1x5
      - series: redquorum_setting_info{instance="c", setting="key_prefix", value="lok:"}
        values: 1x5
      - series: redquorum_setting_info{instance="d", setting="key_prefix", value="lock:"}
        values: 1x5
      - series: redquorum_setting_info{instance="e", setting="key_prefix", value="lok:"}
        values: 1x5
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="RedquorumClientsDisagree", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{instance="e"}', value: 1 }]

  - name: a Sentinel group is replaced by one with the same name, and the two rollouts overlap
    interval: 1m
    input_series:
      - series: redquorum_setting_info{instance="a", setting="masters", value="g"}
        values: 1x5
      - series: redquorum_setting_info{instance="a", setting="master", value="g"}
        values: 1x5
      - series: redquorum_setting_info{instance="a", setting="server", value="old"}
        values: 1x5
      - series: redquorum_setting_info{instance="b", setting="masters", value="g,g (2)"}
        values: 1x5
      - series: redquorum_setting_info{instance="b", setting="master", value="g"}
        values: 1x5
      - series: redquorum_setting_info{instance="b", setting="master", value="g (2)"}
        values: 1x5
      - series: redquorum_setting_info{instance="b", setting="server", value="old"}
        values: 1x5
      - series: redquorum_setting_info{instance="b", setting="server", value="new"}
        values: 1x5
      - series: redquorum_setting_info{instance="c", setting="masters", value="g"}
        values: 1x5
      - series: redquorum_setting_info{instance="c", setting="master", value="g"}
        values: 1x5
      - series: redquorum_setting_info{instance="c", setting="server", value="new"}
        values: 1x5
    promql_expr_test:
      - { expr: *Disagree, eval_time: 5m, exp_samples: [{ value: 1 }] }
