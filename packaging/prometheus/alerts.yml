# Prometheus alerting rules for gregor. They assume one scrape job for each cluster. docs/monitoring.md describes the
# metrics, and `make check-alerts` runs the tests in alerts.test.yml.
groups:
  - name: gregor-availability
    rules:
      - alert: GregorNodeDown
        # The alert's own series keeps it firing once the node has been down for a day.
        expr: up == 0 and on (job, instance) (last_over_time(gregor_build_info[1d]) or ALERTS{alertname="GregorNodeDown"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes. Check the process and its log."
      - alert: GregorNodeNotReady
        expr: gregor_ready == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} runs, but has not joined the cluster or caught up. Its /readyz says why."
      - alert: GregorNoActiveController
        # The second term covers a cluster whose controllers are all down.
        expr: |
          sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) == 0
          or count by (job) (last_over_time(gregor_build_info[1d]))
            unless on (job) kafka_controller_kafkacontroller_activecontrollercount
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The cluster has no active controller, so leaders cannot fail over. Start a majority of the voters."
      - alert: GregorOfflinePartitions
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader. `gregor doctor` shows why."
      - alert: GregorUnderMinIsrPartitions
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have fewer replicas in sync than min.insync.replicas, and reject acks=all."
      - alert: GregorUnderReplicatedPartitions
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions have a replica outside the ISR. Do not restart another broker."
      - alert: GregorUncleanLeaderElection
        # A recovery that has compared the whole ELR and LastKnownELR does not count. increase() misses an election
        # before the first scrape of a process. The second term is for a quick restart, and the third for a gap in the series.
        expr: |
          sum by (job) (
            increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m]) > 0
            or (
              kafka_controller_controllerstats_uncleanleaderelections_total > 0
              and on (job, instance) time() - process_start_time_seconds < 600
            ) or (
              kafka_controller_controllerstats_uncleanleaderelections_total > 0
              unless kafka_controller_controllerstats_uncleanleaderelections_total offset 10m
              unless kafka_controller_controllerstats_uncleanleaderelections_total
                == last_over_time(kafka_controller_controllerstats_uncleanleaderelections_total[1d] offset 10m)
            )
          )
        labels: { severity: critical }
        annotations:
          summary: "An unclean election may have lost records. The controller's log names the partition."
      - alert: GregorLateTransactions
        expr: sum by (job) (kafka_server_replicamanager_partitionswithlatetransactionscount) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A transaction blocks read_committed consumers. Run `gregor transaction find-hanging`."

  - name: gregor-groups
    rules:
      - alert: GregorGroupBehind
        # The end of the log 15 minutes ago, minus the group's offset now. The second term is for a broker that has only
        # the sums. The threshold ignores transaction markers, which can leave a small lag for ever.
        expr: |
          max by (job, consumergroup, topic) (
            max by (job, consumergroup, topic, partition) (
              kafka_consumergroup_current_offset offset 15m + kafka_consumergroup_lag offset 15m
            ) - max by (job, consumergroup, topic, partition) (kafka_consumergroup_current_offset)
            or
            max by (job, consumergroup, topic) (
              kafka_consumergroup_current_offset_sum offset 15m + kafka_consumergroup_lag_sum offset 15m
            ) - max by (job, consumergroup, topic) (kafka_consumergroup_current_offset_sum)
          ) > 100
          and on (job, consumergroup, topic) kafka_consumergroup_lag_sum{consumergroup!~"console-.*"} > 100
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ $labels.consumergroup }} is over 15 minutes behind in {{ $labels.topic }}.
            Run `gregor group describe {{ $labels.consumergroup }}`, or delete the group if it is unused.
      - alert: GregorGroupLagIncomplete
        expr: gregor_group_lag_unknown_partitions + gregor_group_lag_omitted_groups > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports no lag for some groups. Run `gregor doctor`, and delete unused groups."

  - name: gregor-requests
    rules:
      - alert: GregorRequestErrors
        # Only the errors that a client can neither cause nor resolve with new metadata.
        expr: |
          sum by (job, instance, request, error) (rate(kafka_network_requestmetrics_errors_total{
            error=~"UNKNOWN_SERVER_ERROR|KAFKA_STORAGE_ERROR|NOT_ENOUGH_REPLICAS.*|REQUEST_TIMED_OUT"
          }[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps failing {{ $labels.request }} with {{ $labels.error }}."
      - alert: GregorSlowRequests
        # Fetch, JoinGroup and some other requests wait by design.
        expr: |
          histogram_quantile(0.99, sum by (job, instance, request, le) (rate(gregor_request_duration_seconds_bucket{
            request=~"Produce|Metadata|OffsetCommit|BrokerHeartbeat"
          }[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Over 1 % of {{ $labels.request }} requests take over a second on {{ $labels.instance }}."
      - alert: GregorRequestMemoryExhausted
        expr: avg_over_time(gregor_request_memory_used_bytes[5m]) / gregor_request_memory_limit_bytes > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The memory budget for {{ $labels.budget }} on {{ $labels.instance }} is nearly used up."
      - alert: GregorConnectionsClosedByLimit
        expr: |
          sum by (job, instance, reason) (rate(kafka_server_socket_server_metrics_connection_close_total{
            reason=~"connection_limit|memory_budget"
          }[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps closing connections with the reason {{ $labels.reason }}."

  - name: gregor-resources
    rules:
      - alert: GregorLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: { severity: critical }
        annotations:
          summary: "A log directory of {{ $labels.instance }} is offline. After an I/O error, check the disk and restart the node."
      - alert: GregorDiskSpaceLow
        expr: gregor_disk_free_bytes / gregor_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.logDirectory }} on {{ $labels.instance }} has under 10 % free. Free space, or reduce retention."
      - alert: GregorDiskFillingUp
        # The second term ignores a burst of writes to a disk that has plenty of room.
        expr: |
          predict_linear(gregor_disk_free_bytes[30m], 3600) < 0
          and gregor_disk_free_bytes / gregor_disk_size_bytes < 0.25
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.logDirectory }} on {{ $labels.instance }} will be full within an hour, and then goes offline."
      - alert: GregorLogRepairBlocked
        # Only a replica that needs a repair has the series, and its value may be 0.
        expr: gregor_log_damaged_offsets{status!="Rebuilding"}
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot repair a damaged log. Run `gregor topic repair {{ $labels.topic }}`."
      - alert: GregorLogRepairSlow
        # Without the status, so that it also covers a repair that keeps starting again.
        expr: max without (status) (gregor_log_damaged_offsets)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A log of {{ $labels.topic }} on {{ $labels.instance }} has needed a repair for an hour."
      - alert: GregorDataQuarantined
        expr: gregor_log_strays > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has quarantined records, possibly their only copy. Run `gregor doctor`."
      - alert: GregorSlowFsync
        expr: |
          histogram_quantile(0.99,
            sum by (job, instance, logDirectory, le) (rate(gregor_disk_fsync_duration_seconds_bucket[5m]))
          ) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Over 1 % of fsyncs take over a second in {{ $labels.logDirectory }} on {{ $labels.instance }}."
      - alert: GregorUncleanablePartitions
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Log compaction has failed in {{ $labels.logDirectory }} on {{ $labels.instance }}."
      - alert: GregorFileDescriptorsLow
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) gregor_build_info
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses over 80 % of its file descriptors. Raise `ulimit -Hn`."
      - alert: GregorCertificateRefused
        expr: gregor_tls_reload_failed == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses the changed TLS stores of {{ $labels.listener }}. Correct them before it restarts."
      - alert: GregorCertificateExpiring
        expr: gregor_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires within 14 days."
      - alert: GregorTieredStorageFailing
        expr: gregor_remote_failing_partitions > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use the object store, so its disks fill up. `gregor doctor` has the error."
      - alert: GregorTieredStorageBehind
        expr: gregor_remote_copy_lag_seconds > 900
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has had segments to copy for 15 minutes. Look for an open transaction or a slow store."
