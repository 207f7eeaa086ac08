# promtool test rules deploy/prometheus/alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 15s

tests:
  - name: a healthy cluster fires no alerts
    interval: 30s
    input_series:
      - { series: 'up{job="repram", instance="a"}', values: 1x40 }
      - { series: 'up{job="repram", instance="b"}', values: 1x40 }
      - { series: 'repram_peers_active{job="repram", instance="a"}', values: 1x40 }
      - { series: 'repram_peers_active{job="repram", instance="b"}', values: 1x40 }
      - { series: 'repram_quorum_basis{job="repram", instance="a"}', values: 2x40 }
      - { series: 'repram_peers_dead{job="repram", instance="a"}', values: 0x40 }
      - { series: 'repram_tls_certificate_expires_unix_seconds{job="repram", instance="a"}', values: 90000x40 }
      - { series: 'repram_tls_certificate_renew_by_unix_seconds{job="repram", instance="a"}', values: 70000x40 }
      - { series: 'repram_group_managers{job="repram", instance="a"}', values: 3x10 2x3 3x25 }
      - { series: 'repram_group_size{job="repram", instance="a"}', values: 3x40 }
      - { series: 'repram_repair_equal_age_seconds{job="repram", instance="a"}', values: 5x40 }
      - { series: 'repram_writes_total{job="repram", instance="a", outcome="quorum"}', values: 0+3000x40 }
      - { series: 'repram_writes_total{job="repram", instance="a", outcome="pending"}', values: 0+10x40 }
      - { series: 'repram_writes_total{job="repram", instance="a", outcome="full"}', values: 7x40 }
      - { series: 'repram_signature_failures_total{job="repram", instance="a"}', values: 7x40 }
      - { series: 'repram_store_bytes{job="repram", instance="a"}', values: 900x40 }
      - { series: 'repram_store_max_bytes{job="repram", instance="a"}', values: 1000x40 }
      - { series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="a", le="0.005"}', values: 0+60x40 }
      - { series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="a", le="+Inf"}', values: 0+60x40 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 20m }

  - name: a down node fires one alert, not one per peer
    interval: 30s
    input_series:
      - { series: 'up{job="repram", instance="a"}', values: 1x20 }
      - { series: 'up{job="repram", instance="b"}', values: 1x20 }
      - { series: 'up{job="repram", instance="c"}', values: 1 0x20 }
      - { series: 'repram_peers_active{job="repram", instance="a"}', values: 2 1x20 }
      - { series: 'repram_peers_active{job="repram", instance="b"}', values: 2 1x20 }
      - { series: 'repram_peers_dead{job="repram", instance="a"}', values: 0 1x20 }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 1m }
      - expr: ALERTS
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="RepramNodeDown", alertstate="firing", job="repram", instance="c", severity="warning"}
            value: 1

  - name: alerts on a dead node that has dropped out of service discovery
    interval: 30s
    input_series:
      - { series: 'up{job="repram", instance="a"}', values: 1x20 }
      - { series: 'up{job="repram", instance="b"}', values: 1x20 }
      - { series: 'up{job="repram", instance="c"}', values: 1 0 stale }
      - { series: 'repram_peers_dead{job="repram", instance="a"}', values: 0 1x20 }
      - { series: 'repram_peers_dead{job="repram", instance="b"}', values: 0 1x20 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="RepramNodeGone", alertstate="firing", job="repram", severity="warning"}
            value: 1

  - name: alerts on a certificate that is overdue for renewal
    interval: 30s
    input_series:
      - &up { series: 'up{job="repram", instance="a"}', values: 1x60 }
      - { series: 'repram_tls_certificate_expires_unix_seconds{job="repram", instance="a"}', values: 90000x20 }
      - { series: 'repram_tls_certificate_renew_by_unix_seconds{job="repram", instance="a"}', values: 60x20 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="RepramCertificateExpires", alertstate="firing", job="repram", instance="a", severity="warning"}
            value: 1

  - name: alerts on a rejected file until it is fixed, but not on a brief rejection
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_reload_rejected{job="repram", instance="a", file="client_tokens"}', values: 1x6 0x6 }
      - { series: 'repram_reload_rejected{job="repram", instance="a", file="tls"}', values: 0x3 1 0x8 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - labels: ALERTS{alertname="RepramReloadRejected", alertstate="firing", job="repram", instance="a", file="client_tokens", severity="warning"}
            value: 1
      - expr: ALERTS
        eval_time: 4m
        exp_samples: []

  - name: alerts on a failed assertion until the node restarts
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_assertion_failures_total{job="repram", instance="a"}', values: 0 1x5 0x6 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 2m
        exp_samples:
          - labels: ALERTS{alertname="RepramAssertionFailed", alertstate="firing", job="repram", instance="a", severity="critical"}
            value: 1
      - expr: ALERTS
        eval_time: 4m
        exp_samples: []

  - name: alerts on a running node that cannot reach its peers
    interval: 30s
    input_series:
      - { series: 'up{job="repram", instance="a"}', values: 1x20 }
      - { series: 'up{job="repram", instance="b"}', values: 1x20 }
      - { series: 'repram_peers_active{job="repram", instance="a"}', values: 1x20 }
      - { series: 'repram_peers_active{job="repram", instance="b"}', values: 0x20 }
      - { series: 'process_start_time_seconds{job="repram", instance="b"}', values: 0x20 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 5m
        exp_samples:
          - labels: ALERTS{alertname="RepramMembersMissing", alertstate="firing", job="repram", instance="b", severity="critical"}
            value: 1

  - name: alerts on writes that miss their quorum and on rejected writes
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_writes_total{job="repram", instance="a", outcome="quorum"}', values: 0+900x40 }
      - { series: 'repram_writes_total{job="repram", instance="a", outcome="pending"}', values: 0+50x40 }
      - { series: 'repram_writes_total{job="repram", instance="a", outcome="full"}', values: 0+50x40 }
      - { series: 'repram_writes_total{job="repram", instance="b", outcome="overloaded"}', values: 0+50x40 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="RepramWritesWithoutQuorum", alertstate="firing", job="repram", severity="critical"}
            value: 1
          - labels: ALERTS{alertname="RepramWritesRefused", alertstate="firing", job="repram", instance="a", outcome="full", severity="critical"}
            value: 1
          - labels: ALERTS{alertname="RepramWritesRefused", alertstate="firing", job="repram", instance="b", outcome="overloaded", severity="critical"}
            value: 1

  - name: alerts on nearly full storage only if the node has a cap
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_store_bytes{job="repram", instance="a"}', values: 901x20 }
      - { series: 'repram_store_max_bytes{job="repram", instance="a"}', values: 1000x20 }
      - { series: 'repram_store_bytes{job="repram", instance="unlimited"}', values: 901x20 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="RepramStorageNearlyFull", alertstate="firing", job="repram", instance="a", severity="warning"}
            value: 1

  - name: alerts on blocked locks, but not on the short wait after a crash
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_claims_blocked_seconds{job="repram", instance="all"}', values: 3600-30x10 }
      - { series: 'repram_claims_blocked_seconds{job="repram", instance="crashed"}', values: 0 0 70 40 10 0x6 }
      - { series: 'repram_claims_blocked_keys{job="repram", instance="some"}', values: 3x10 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 3m
        exp_samples:
          - labels: ALERTS{alertname="RepramClaimsBlocked", alertstate="firing", job="repram", instance="all", severity="critical"}
            value: 1
          - labels: ALERTS{alertname="RepramKeysBlocked", alertstate="firing", job="repram", instance="some", severity="warning"}
            value: 1

  - name: alerts on replicas that are out of sync, but not on a single node
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_quorum_basis{job="repram", instance="late"}', values: 3x40 }
      - { series: 'repram_repair_equal_age_seconds{job="repram", instance="late"}', values: 0+30x40 }
      - { series: 'repram_quorum_basis{job="repram", instance="never"}', values: 3x40 }
      - { series: 'repram_repair_equal_age_seconds{job="repram", instance="never"}', values: -1x40 }
      - { series: 'repram_quorum_basis{job="repram", instance="single"}', values: 1x40 }
      - { series: 'repram_repair_equal_age_seconds{job="repram", instance="single"}', values: -1x40 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="RepramReplicaBehind", alertstate="firing", job="repram", instance="late", severity="warning"}
            value: 1
          - labels: ALERTS{alertname="RepramReplicaBehind", alertstate="firing", job="repram", instance="never", severity="warning"}
            value: 1

  - name: an incomplete group fires one alert, not one per remaining manager
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_group_managers{job="repram", instance="a"}', values: 2x20 }
      - { series: 'repram_group_managers{job="repram", instance="b"}', values: 2x20 }
      - { series: 'repram_group_size{job="repram", instance="a"}', values: 3x20 }
      - { series: 'repram_group_size{job="repram", instance="b"}', values: 3x20 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="RepramManagersMissing", alertstate="firing", job="repram", severity="warning"}
            value: 1

  - name: alerts on event loop stalls and on signature failures
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="a", le="0.25"}', values: 0+50x60 }
      - { series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="a", le="1"}', values: 0+60x60 }
      - { series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="a", le="+Inf"}', values: 0+60x60 }
      - { series: 'repram_signature_failures_total{job="repram", instance="a"}', values: 0+1x60 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="RepramNodeStalls", alertstate="firing", job="repram", instance="a", severity="warning"}
            value: 1
          - labels: ALERTS{alertname="RepramSignatureFailures", alertstate="firing", job="repram", instance="a", severity="warning"}
            value: 1

  # Each gap in `values` is a stall of 30 s, which adds 30 samples above the last bucket.
  - name: alerts on stalls every 3 or 8 minutes, but not on a single stall
    interval: 30s
    input_series:
      - *up
      - series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="3m", le="0.25"}'
        values: 0+30x5 150+30x5 300+30x5 450+30x5 600+30x5 750+30x5 900+30x5 1050+30x5
      - series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="3m", le="5"}'
        values: 0+30x5 150+30x5 300+30x5 450+30x5 600+30x5 750+30x5 900+30x5 1050+30x5
      - series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="3m", le="+Inf"}'
        values: 0+30x5 180+30x5 360+30x5 540+30x5 720+30x5 900+30x5 1080+30x5 1260+30x5
      - series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="8m", le="0.25"}'
        values: 0+30x15 450+30x15 900+30x15
      - series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="8m", le="5"}'
        values: 0+30x15 450+30x15 900+30x15
      - series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="8m", le="+Inf"}'
        values: 0+30x15 480+30x15 960+30x15
      - series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="once", le="0.25"}'
        values: 0+30x5 150+30x41
      - series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="once", le="5"}'
        values: 0+30x5 150+30x41
      - series: 'repram_event_loop_lag_seconds_bucket{job="repram", instance="once", le="+Inf"}'
        values: 0+30x5 180+30x41
    promql_expr_test:
      - expr: group by (instance) (count_over_time(ALERTS{alertstate="firing"}[23m]))
        eval_time: 23m
        exp_samples:
          - { labels: '{instance="3m"}', value: 1 }
          - { labels: '{instance="8m"}', value: 1 }

  - name: alerts on stalled transfers
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_peers_stalled{job="repram", instance="a"}', values: 1x10 }
      - { series: 'repram_peers_stalled{job="repram", instance="b"}', values: 0x10 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 3m
        exp_samples:
          - labels: ALERTS{alertname="RepramTransfersStalled", alertstate="firing", job="repram", instance="a", severity="warning"}
            value: 1

  - name: alerts on calls that keep failing, but not on a counter at its limit or a short outage
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_calls_total{job="repram", instance="a", call="add", outcome="full"}', values: 0+50x40 }
      - { series: 'repram_calls_total{job="repram", instance="a", call="take", outcome="unavailable"}', values: 0+50x40 }
      - { series: 'repram_calls_total{job="repram", instance="a", call="increment", outcome="unmet"}', values: 0+50x40 }
      - { series: 'repram_calls_total{job="repram", instance="a", call="done", outcome="unknown"}', values: 0 50x40 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="RepramWritesRefused", alertstate="firing", job="repram", instance="a", outcome="full", severity="critical"}
            value: 1
          - labels: ALERTS{alertname="RepramCallsFail", alertstate="firing", job="repram", call="take", severity="critical"}
            value: 1

  - name: alerts once on an old backlog, and on tasks that are set aside or expire
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_queue_oldest_age_seconds{job="repram", instance="a", queue="mail"}', values: 0+30x40 }
      - { series: 'repram_queue_oldest_age_seconds{job="repram", instance="b", queue="mail"}', values: 0+30x40 }
      - { series: 'repram_queue_oldest_age_seconds{job="repram", instance="a", queue="busy"}', values: 20x40 }
      - { series: 'repram_queue_tasks{job="repram", instance="a", queue="busy", state="waiting"}', values: 900x40 }
      - { series: 'repram_queue_tasks{job="repram", instance="a", queue="busy", state="set_aside"}', values: 0x40 }
      - { series: 'repram_queue_tasks{job="repram", instance="a", queue="mail", state="set_aside"}', values: 2x40 }
      - { series: 'repram_queue_tasks_expired_total{job="repram", instance="a"}', values: 0x30 1x10 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 17m
        exp_samples:
          - labels: ALERTS{alertname="RepramQueueBacklog", alertstate="firing", job="repram", queue="mail", severity="warning"}
            value: 1
          - labels: ALERTS{alertname="RepramTasksSetAside", alertstate="firing", job="repram", queue="mail", severity="warning"}
            value: 1
          - labels: ALERTS{alertname="RepramTasksExpired", alertstate="firing", job="repram", severity="warning"}
            value: 1

  - name: alerts if no node answers, and goes on after they have left service discovery
    interval: 15s
    input_series:
      - { series: 'up{job="repram", instance="a"}', values: 1x4 0x8 stale }
    promql_expr_test:
      - expr: ALERTS{severity="critical"}
        eval_time: 3m
        exp_samples: &down
          - labels: ALERTS{alertname="RepramClusterDown", alertstate="firing", job="repram", severity="critical"}
            value: 1
      - { expr: ALERTS, eval_time: 4m, exp_samples: *down }
      - { expr: ALERTS, eval_time: 30m, exp_samples: *down }

  - name: alerts once before the root list expires, and then until it is renewed
    interval: 30s
    input_series:
      - *up
      - { series: 'repram_omega_list_expires_unix_seconds{job="repram", instance="a"}', values: 1200x50 9000x9 }
      - { series: 'repram_omega_list_renew_by_unix_seconds{job="repram", instance="a"}', values: 600x50 8000x9 }
      - { series: 'repram_omega_list_needed{job="repram", instance="a"}', values: 1x60 }
      - { series: 'repram_omega_list_expires_unix_seconds{job="repram", instance="b"}', values: 1200x50 9000x9 }
      - { series: 'repram_omega_list_renew_by_unix_seconds{job="repram", instance="b"}', values: 600x50 8000x9 }
      - { series: 'repram_omega_list_expires_unix_seconds{job="repram", instance="no-list"}', values: 0x60 }
      - { series: 'repram_omega_list_renew_by_unix_seconds{job="repram", instance="no-list"}', values: 0x60 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 9m }
      - expr: ALERTS
        eval_time: 16m
        exp_samples:
          - labels: ALERTS{alertname="RepramRootListExpires", alertstate="firing", job="repram", severity="warning"}
            value: 1
      - expr: ALERTS
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="RepramRootListExpired", alertstate="firing", job="repram", severity="critical"}
            value: 1
      - { expr: ALERTS, eval_time: 27m }

  - name: an expired root list is only a warning if no node needs it
    interval: 30s
    input_series:
      - *up
      - &expired { series: 'repram_omega_list_expires_unix_seconds{job="repram", instance="a"}', values: 300x20 }
      - { series: 'repram_omega_list_needed{job="repram", instance="a"}', values: 0x20 }
      - { series: 'repram_omega_list_expires_unix_seconds{job="repram", instance="renewed"}', values: 9000x20 }
      - { series: 'repram_omega_list_needed{job="repram", instance="renewed"}', values: 1x20 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 4m }
      - expr: ALERTS
        eval_time: 6m
        exp_samples:
          - labels: ALERTS{alertname="RepramRootListExpired", alertstate="firing", job="repram", severity="warning"}
            value: 1

  - name: an expired root list is critical if a node needs it
    interval: 30s
    input_series:
      - *up
      - *expired
      - { series: 'repram_omega_list_needed{job="repram", instance="a"}', values: 1x20 }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 6m
        exp_samples:
          - labels: ALERTS{alertname="RepramRootListExpired", alertstate="firing", job="repram", severity="critical"}
            value: 1
