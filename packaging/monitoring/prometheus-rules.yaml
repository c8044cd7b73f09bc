# Alert rules for Prometheus. They expect all daemons of both sites in a scrape job named "redoubt".
# Most rules follow Redoubt's own health, so their thresholds are those of "redoubt status".
groups:
  - name: redoubt
    rules:
      - alert: RedoubtNotScraped
        expr: absent(up{job="redoubt"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has no target in the job redoubt.

      - alert: RedoubtDown
        expr: up{job="redoubt"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: redoubtd on {{ $labels.instance }} does not respond.

      - alert: RedoubtDaemonCritical
        expr: max by (instance, code) (redoubt_health_reason{group=""}) == 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} reports {{ $labels.code }}; run redoubt status there.'

      - alert: RedoubtDaemonWarning
        expr: max by (instance, code) (redoubt_health_reason{group=""}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} reports {{ $labels.code }}; run redoubt status there.'

      # Every node and the host report each group, and each group repeats the problems of the whole
      # site. The next rules fire once for a group, and leave the site's problems to the rules above.
      - alert: RedoubtGroupCritical
        expr: max by (group, code) (redoubt_health_reason{group!=""}) == 2 unless on (code) redoubt_health_reason{group=""} == 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Group {{ $labels.group }} reports {{ $labels.code }}; run redoubt status {{ $labels.group }}.

      - alert: RedoubtGroupWarning
        expr: max by (group, code) (redoubt_health_reason{group!="", code!="lag"}) == 1 unless on (code) redoubt_health_reason{group=""}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} reports {{ $labels.code }}; run redoubt status {{ $labels.group }}.

      - alert: RedoubtRPOMissed
        expr: max by (group) (redoubt_health_reason{code="lag"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The replication lag of group {{ $labels.group }} exceeds its RPO target.

      - alert: RedoubtRelayDown
        expr: max by (relay) (redoubt_relay_alive) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Relay {{ $labels.relay }} sends no status reports.

      - alert: RedoubtNodeFillingUp
        expr: max by (node) (predict_linear(redoubt_node_free_bytes[1d], 7 * 86400)) < 0 and on (node) redoubt_node_free_bytes < redoubt_node_size_bytes / 2
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: At the rate of the last day, node {{ $labels.node }} will be full within a week.

      - alert: RedoubtScrubOverdue
        expr: time() - redoubt_scrub_finished_timestamp_seconds > 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has not finished a scrub for two weeks.'
