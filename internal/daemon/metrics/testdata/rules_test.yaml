# For "promtool test rules".
rule_files: [../../../../packaging/monitoring/prometheus-rules.yaml]
evaluation_interval: 1m
tests:
  - name: a healthy site is quiet
    interval: 1m
    input_series:
      - {series: 'up{job="redoubt", instance="t1"}', values: 1x70}
      - {series: 'redoubt_relay_alive{instance="t1", relay="r1"}', values: 1x70}
      - {series: 'redoubt_node_free_bytes{instance="t1", node="t1"}', values: 100x70}
      - {series: 'redoubt_node_size_bytes{instance="t1", node="t1"}', values: 1000x70}
      - {series: 'redoubt_scrub_finished_timestamp_seconds{instance="t1"}', values: 0x70}
      - {series: 'redoubt_health_reason{instance="t1", group="db", code="silent"}', values: 1x3 stale}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[70m])', eval_time: 70m, exp_samples: []}

  - name: nothing is scraped
    interval: 1m
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="RedoubtNotScraped"}', value: 1}]

  - name: a missed RPO fires once for both sites, and ends
    interval: 1m
    input_series:
      - {series: 'redoubt_health_reason{instance="t1", role="target", group="db", code="lag"}', values: 1x15 stale}
      - {series: 'redoubt_health_reason{instance="s1", role="source", group="db", code="lag"}', values: 1x15 stale}
    alert_rule_test:
      - alertname: RedoubtRPOMissed
        eval_time: 2m
        exp_alerts:
          - exp_labels: {group: db, severity: warning}
            exp_annotations: {summary: The replication lag of group db exceeds its RPO target.}
      - {alertname: RedoubtGroupWarning, eval_time: 15m}
      - {alertname: RedoubtRPOMissed, eval_time: 17m}

  - name: each problem has one alert, and groups do not repeat those of the site
    interval: 1m
    input_series:
      - {series: 'up{job="redoubt", instance="t2"}', values: 0x70}
      - {series: 'redoubt_health_reason{instance="t1", code="no-majority"}', values: 2x70}
      - {series: 'redoubt_health_reason{instance="t1", code="node-away"}', values: 1x70}
      - {series: 'redoubt_health_reason{instance="t1", group="db", code="no-majority"}', values: 2x70}
      - {series: 'redoubt_health_reason{instance="t1", group="db", code="node-away"}', values: 1x70}
      - {series: 'redoubt_health_reason{instance="t1", group="db", code="differs"}', values: 2x70}
      - {series: 'redoubt_health_reason{instance="s1", group="db", code="differs"}', values: 2x70}
      - {series: 'redoubt_health_reason{instance="s1", group="web", code="paused"}', values: 1x70}
      - {series: 'redoubt_relay_alive{instance="t1", relay="r1"}', values: 0x70}
      - {series: 'redoubt_node_free_bytes{instance="t1", node="t1"}', values: 400-1x70}
      - {series: 'redoubt_node_size_bytes{instance="t1", node="t1"}', values: 1000x70}
      - {series: 'redoubt_scrub_finished_timestamp_seconds{instance="t1"}', values: -1300000x70}
    promql_expr_test:
      - expr: count by (alertname, group, code) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="RedoubtDown"}', value: 1}
          - {labels: '{alertname="RedoubtDaemonCritical", code="no-majority"}', value: 1}
          - {labels: '{alertname="RedoubtDaemonWarning", code="node-away"}', value: 1}
          - {labels: '{alertname="RedoubtGroupCritical", group="db", code="differs"}', value: 1}
          - {labels: '{alertname="RedoubtGroupWarning", group="web", code="paused"}', value: 1}
          - {labels: '{alertname="RedoubtRelayDown"}', value: 1}
          - {labels: '{alertname="RedoubtNodeFillingUp"}', value: 1}
          - {labels: '{alertname="RedoubtScrubOverdue"}', value: 1}
