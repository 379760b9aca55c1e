# Alert rules for a Prometheus job named highwater. See docs/operations/monitor.md.
# keep_firing_for needs Prometheus 2.42. It bridges a restart, during which a gauge is absent.
groups:
  - name: highwater
    rules:
      # The server
      - alert: HighwaterDown
        expr: up{job="highwater"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
      # Service discovery removes the target of a deleted pod, and with it the series above.
      - alert: HighwaterAbsent
        expr: absent(up{job="highwater"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The job highwater has no targets."

      # Pipelines
      - alert: HighwaterPipelineNeedsAttention
        expr: max by (job, namespace, pipeline) (highwater_pipeline_condition{needs_attention="true"}) == 1
        for: 10m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Pipeline {{ $labels.pipeline }} needs a person."
          do: "highwater status --check"
      - alert: HighwaterConnectorStands
        expr: highwater_connector_running == 0 and on (instance, connector) highwater_connector_wanted == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Connector {{ $labels.connector }} is not running, and was not paused or stopped."
          do: "highwater connector show {{ $labels.connector }}"
      # Ignores the instance, because connectors move between servers. HighwaterDown covers servers that do not answer.
      - alert: HighwaterConnectorVanished
        expr: >-
          max by (job, namespace, connector) (max_over_time(highwater_connector_wanted[1d]))
          unless on (job, namespace, connector) highwater_connector_wanted
          and on (job, namespace) up == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "No server has connector {{ $labels.connector }} any more. It was deleted, or its server or data folder is lost."
          do: "highwater status"
      - alert: HighwaterSlotLeftBehind
        expr: highwater_connector_slots_left_behind > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The replication slot of a deleted connector still retains WAL."
          do: "highwater doctor"
      - alert: HighwaterTaskFails
        expr: increase(highwater_task_failures_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A task of {{ $labels.connector }} has failed."
          do: "highwater connector show {{ $labels.connector }}"
      - alert: HighwaterTableStale
        expr: highwater_source_stale_tables > 0
        labels: {severity: critical}
        annotations:
          summary: "Consumers of {{ $labels.connector }} have a wrong copy of a table until it is read again."
          code: TABLE_STALE
          do: "highwater doctor"
      - alert: HighwaterCopyDiffers
        expr: max by (job, namespace, connector) (highwater_audit_tables{state="different"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "The audit found that the copy of {{ $labels.connector }} differs from its source."
          code: VERIFY_DIFFERENT
          do: "highwater status"
      - alert: HighwaterAuditStalled
        expr: max by (job, namespace, connector) (highwater_audit_stalled) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The audit of {{ $labels.connector }} has stopped advancing, so a difference would go unnoticed."
          do: "highwater status"
      - alert: HighwaterSinkStalled
        expr: highwater_sink_stalled_seconds > 120
        labels: {severity: critical}
        annotations:
          summary: "The target of {{ $labels.connector }} makes no progress."
          code: TASK_STANDS_STILL
          do: "highwater connector show {{ $labels.connector }}"
      - alert: HighwaterSinkBehind
        expr: highwater_task_lag_seconds > 300 and highwater_sink_lag_records > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Sink {{ $labels.connector }} is more than five minutes behind."
          do: "highwater connector show {{ $labels.connector }}"
      - alert: HighwaterSinkPositionGone
        expr: increase(highwater_sink_moves_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The next record of sink {{ $labels.connector }} was no longer in the log."
          do: "highwater connector show {{ $labels.connector }}"
      - alert: HighwaterSinkLostRecords
        expr: highwater_sink_lost_records > 0
        for: 1m
        keep_firing_for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Retention has deleted records that sink {{ $labels.connector }} has not confirmed."
          do: "highwater status"
      # The source's server measures its sinks, so the instances can differ.
      - alert: HighwaterCopyStale
        expr: highwater_sink_staleness_seconds > 900 and on (job, namespace, connector) highwater_connector_wanted == 1
        for: 5m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The target of {{ $labels.connector }} may lack changes that are more than 15 minutes old."
          do: "highwater status"
      - alert: HighwaterSinkNearRetention
        expr: highwater_sink_retention_left_seconds < 6 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Unconfirmed records of sink {{ $labels.connector }} reach the retention time within six hours."
          do: "highwater connector show {{ $labels.connector }}"
      # Covers streams and Kafka clients, whose own lag is zero while their source is behind.
      - alert: HighwaterSourceStale
        expr: highwater_source_staleness_seconds > 900 and on (job, namespace, connector) highwater_connector_wanted == 1
        for: 5m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The readers of {{ $labels.connector }} may lack changes that are more than 15 minutes old."
          do: "highwater status"
      - alert: HighwaterSourceSilent
        expr: highwater_source_silent_seconds > 120
        keep_firing_for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Source {{ $labels.connector }} sends nothing, and has not proved that it has nothing to send."
          do: "highwater doctor"
      - alert: HighwaterSourceNearPurge
        # A database that keeps its log for less than six hours is near a purge only if the source is behind.
        expr: highwater_source_purge_left_seconds < 6 * 3600 unless highwater_source_purge_left_seconds > 24 * highwater_source_staleness_seconds
        for: 5m
        keep_firing_for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Within six hours, the database may purge changes that {{ $labels.connector }} has not read."
          do: "highwater connector show {{ $labels.connector }}"
      - alert: HighwaterWalRetained
        expr: highwater_source_retained_bytes > (highwater_source_retained_limit_bytes / 2) or highwater_source_retained_bytes > 10 * 1024 ^ 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The slot of {{ $labels.connector }} retains more than half of its limit of WAL, or more than 10 GiB."
          do: "highwater connector show {{ $labels.connector }}"
      - alert: HighwaterRecordsLeftOut
        expr: increase(highwater_source_records_skipped_total[10m]) > 0 or increase(highwater_sink_records_skipped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Connector {{ $labels.connector }} has skipped records."
          do: "highwater connector show {{ $labels.connector }}"

      # The embedded log
      - alert: HighwaterLogFull
        expr: highwater_log_full == 1
        labels: {severity: critical}
        annotations:
          summary: "The log is full and rejects writes."
          code: LOG_NO_SPACE
          do: "highwater doctor"
      - alert: HighwaterLogNearLimit
        expr: highwater_log_held_bytes / (highwater_log_limit_bytes > 0) > 0.9
        labels: {severity: warning}
        annotations:
          summary: "The log uses more than 90% of its limit."
          do: "highwater doctor"
      - alert: HighwaterDiskShort
        expr: highwater_log_volume_free_bytes / highwater_log_volume_size_bytes < 0.1
        labels: {severity: warning}
        annotations:
          summary: "Less than 10% of the log's volume is free."
          do: "highwater doctor"
      - alert: HighwaterRetentionHoldBroken
        expr: increase(highwater_log_holds_broken_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A retention hold was broken because the log was full."
          do: "highwater doctor"
      - alert: HighwaterPartitionOffline
        expr: highwater_log_partitions{state!="online"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A partition of the log is {{ $labels.state }}."
          do: "highwater doctor"

      # Data streams
      - alert: HighwaterStreamNearRetention
        expr: highwater_stream_retention_used_ratio > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A client of stream {{ $labels.stream }} is behind by more than half of the retention."
          do: "highwater stream plan {{ $labels.stream }}"
      - alert: HighwaterStreamBehind
        expr: highwater_stream_lag_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A client of stream {{ $labels.stream }} is more than 15 minutes behind."
          do: "highwater status"
      - alert: HighwaterStreamUnread
        expr: sum by (job, namespace, stream) (highwater_stream_sessions) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Stream {{ $labels.stream }} has had no client for an hour."
      - alert: HighwaterStreamRefused
        expr: increase(highwater_stream_refusals_total{code=~"position_gone|history_changed"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A stream client cannot resume: {{ $labels.code }}."

      # Connections and security
      - alert: HighwaterKafkaConnectionsRefused
        expr: increase(highwater_kafka_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The Kafka listener has reached its connection limit."
      - alert: HighwaterUsersOrCertificateStale
        expr: highwater_users_reload_failed == 1 or highwater_kafka_tls_reload_failed == 1 or highwater_http_tls_reload_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "A changed users file or certificate is invalid, so the previous one is still in use."
          do: "highwater doctor"
      - alert: HighwaterCertificateEnds
        expr: >-
          highwater_kafka_tls_certificate_end_time_seconds - time() < 14 * 86400
          or highwater_http_tls_certificate_end_time_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A listener's certificate expires within 14 days."
          do: "highwater doctor"
      - alert: HighwaterLoginsGuessed
        expr: increase(highwater_http_logins_total{outcome!="done"}[10m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "More than 20 HTTP logins have failed in ten minutes."
      - alert: HighwaterKafkaDeniesUs
        expr: increase(highwater_kafka_client_connects_total{outcome="denied"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "TLS or authentication fails between Highwater and Kafka."
          do: "highwater doctor"
