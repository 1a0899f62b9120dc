# Unit tests of alerts.yml, for `promtool test rules`. Job or instance `a` has the problem, and `b` does not.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: the only node of a cluster is down, or a node does not become ready
    interval: 1m
    input_series:
      - { series: 'up{job="j",instance="a"}', values: 1 0x30 }
      - { series: 'gregor_build_info{job="j",instance="a"}', values: 1 stale }
      - { series: 'up{job="other",instance="b"}', values: 1 0x30 }
      - { series: 'gregor_ready{instance="a"}', values: 0x30 }
      - { series: 'gregor_ready{instance="b"}', values: 1x19 0x10 }
    promql_expr_test:
      - &firing
        expr: count by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="GregorNodeDown",job="j",instance="a"}', value: 1 }
          - { labels: '{alertname="GregorNoActiveController",job="j"}', value: 1 }
          - { labels: '{alertname="GregorNodeNotReady",instance="a"}', value: 1 }

  - name: no controller is active, or all are down, but a failover is no alert
    interval: 1m
    input_series:
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="a",instance="1"}', values: 1 0x30 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="b",instance="1"}', values: 1x23 0x7 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="b",instance="2"}', values: 0x24 1x6 }
      - { series: 'gregor_build_info{job="b",instance="1"}', values: 1x30 }
      - { series: 'gregor_build_info{job="only-brokers",instance="1"}', values: 1x30 }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorNoActiveController",job="a"}', value: 1 }
          - { labels: '{alertname="GregorNoActiveController",job="only-brokers"}', value: 1 }

  - name: partitions stay unhealthy for longer than a restart takes
    interval: 1m
    input_series:
      - { series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="a",instance="1"}', values: 0 3x30 }
      - { series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="a",instance="2"}', values: 0 3x30 }
      - { series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="b",instance="1"}', values: 0x24 3 }
      - { series: 'kafka_server_replicamanager_underminisrpartitioncount{job="a"}', values: 0 2x30 }
      - { series: 'kafka_server_replicamanager_underminisrpartitioncount{job="b"}', values: 0x30 }
      - { series: 'kafka_server_replicamanager_underreplicatedpartitions{job="a"}', values: 0 5x30 }
      - { series: 'kafka_server_replicamanager_underreplicatedpartitions{job="b"}', values: 0x19 5x10 }
      - { series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="a"}', values: 0x19 1x10 }
      - { series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="b"}', values: 0 1x30 }
      - { series: 'kafka_server_replicamanager_partitionswithlatetransactionscount{job="a"}', values: 0 1x30 }
      - { series: 'kafka_server_replicamanager_partitionswithlatetransactionscount{job="b"}', values: 0x30 }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorOfflinePartitions",job="a"}', value: 1 }
          - { labels: '{alertname="GregorUnderMinIsrPartitions",job="a"}', value: 1 }
          - { labels: '{alertname="GregorUnderReplicatedPartitions",job="a"}', value: 1 }
          - { labels: '{alertname="GregorUncleanLeaderElection",job="a"}', value: 1 }
          - { labels: '{alertname="GregorLateTransactions",job="a"}', value: 1 }
    alert_rule_test:
      - alertname: GregorOfflinePartitions
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: a, severity: critical }
            exp_annotations: { summary: "3 partitions have no leader. `gregor doctor` shows why." }

  - name: errors and closed connections count only if they are the server's and continue
    interval: 1m
    input_series:
      - series: 'kafka_network_requestmetrics_errors_total{instance="a",request="Produce",error="NOT_ENOUGH_REPLICAS"}'
        values: 0+9x30
      - series: 'kafka_network_requestmetrics_errors_total{instance="b",request="Fetch",error="OFFSET_OUT_OF_RANGE"}'
        values: 0+9x30
      - series: 'kafka_network_requestmetrics_errors_total{instance="b",request="Produce",error="REQUEST_TIMED_OUT"}'
        values: 0x22 900x7
      - series: 'kafka_server_socket_server_metrics_connection_close_total{instance="a",reason="memory_budget"}'
        values: 0+1x30
      - series: 'kafka_server_socket_server_metrics_connection_close_total{instance="b",reason="idle"}'
        values: 0+1x30
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorRequestErrors",instance="a"}', value: 1 }
          - { labels: '{alertname="GregorConnectionsClosedByLimit",instance="a"}', value: 1 }

  - name: the 99th percentile is slow, except for requests that wait by design
    interval: 1m
    input_series:
      - { series: 'gregor_request_duration_seconds_bucket{instance="a",request="Produce",le="1"}', values: 0+98x30 }
      - { series: 'gregor_request_duration_seconds_bucket{instance="a",request="Produce",le="5"}', values: 0+100x30 }
      - { series: 'gregor_request_duration_seconds_bucket{instance="a",request="Produce",le="+Inf"}', values: 0+100x30 }
      - { series: 'gregor_request_duration_seconds_bucket{instance="b",request="Produce",le="1"}', values: 0+199x30 }
      - { series: 'gregor_request_duration_seconds_bucket{instance="b",request="Produce",le="5"}', values: 0+200x30 }
      - { series: 'gregor_request_duration_seconds_bucket{instance="b",request="Produce",le="+Inf"}', values: 0+200x30 }
      - { series: 'gregor_request_duration_seconds_bucket{instance="b",request="Fetch",le="5"}', values: 0+100x30 }
      - { series: 'gregor_request_duration_seconds_bucket{instance="b",request="Fetch",le="+Inf"}', values: 0+100x30 }
      - { series: 'gregor_disk_fsync_duration_seconds_bucket{instance="a",le="5"}', values: 0+100x30 }
      - { series: 'gregor_disk_fsync_duration_seconds_bucket{instance="a",le="+Inf"}', values: 0+100x30 }
      - { series: 'gregor_disk_fsync_duration_seconds_bucket{instance="b",le="0.5"}', values: 0+100x30 }
      - { series: 'gregor_disk_fsync_duration_seconds_bucket{instance="b",le="+Inf"}', values: 0+100x30 }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorSlowRequests",instance="a"}', value: 1 }
          - { labels: '{alertname="GregorSlowFsync",instance="a"}', value: 1 }

  - name: a resource of the node runs out or fails
    interval: 1m
    input_series:
      - { series: 'gregor_request_memory_used_bytes{instance="a",budget="clients"}', values: 90x30 }
      - { series: 'gregor_request_memory_limit_bytes{instance="a",budget="clients"}', values: 100x30 }
      - { series: 'gregor_request_memory_used_bytes{instance="b",budget="clients"}', values: 10x23 100x6 }
      - { series: 'gregor_request_memory_limit_bytes{instance="b",budget="clients"}', values: 100x30 }
      - { series: 'kafka_log_logmanager_offlinelogdirectorycount{instance="a"}', values: 0 1x30 }
      - { series: 'kafka_log_logmanager_offlinelogdirectorycount{instance="b"}', values: 0x30 }
      - { series: 'kafka_log_logcleanermanager_uncleanable_partitions_count{instance="a"}', values: 1x30 }
      - { series: 'kafka_log_logcleanermanager_uncleanable_partitions_count{instance="b"}', values: 0x30 }
      - { series: 'gregor_tls_reload_failed{instance="a"}', values: 1x30 }
      - { series: 'gregor_tls_reload_failed{instance="b"}', values: 1 1 0x28 }
      - { series: 'gregor_tls_certificate_expiry_timestamp_seconds{instance="a"}', values: 1000000x30 }
      - { series: 'gregor_tls_certificate_expiry_timestamp_seconds{instance="b"}', values: 2000000x30 }
      - { series: 'gregor_build_info{instance="a"}', values: 1x30 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{instance="a"}', values: 1x30 }
      - { series: 'process_open_fds{instance="a"}', values: 900x30 }
      - { series: 'process_max_fds{instance="a"}', values: 1024x30 }
      - { series: 'process_open_fds{instance="another-program"}', values: 900x30 }
      - { series: 'process_max_fds{instance="another-program"}', values: 1024x30 }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorRequestMemoryExhausted",instance="a"}', value: 1 }
          - { labels: '{alertname="GregorLogDirectoryOffline",instance="a"}', value: 1 }
          - { labels: '{alertname="GregorUncleanablePartitions",instance="a"}', value: 1 }
          - { labels: '{alertname="GregorCertificateRefused",instance="a"}', value: 1 }
          - { labels: '{alertname="GregorCertificateExpiring",instance="a"}', value: 1 }
          - { labels: '{alertname="GregorFileDescriptorsLow",instance="a"}', value: 1 }

  - name: a disk is nearly full or fills up, but one that has room or has had a burst of writes is no alert
    interval: 1m
    input_series:
      - { series: 'gregor_disk_free_bytes{instance="low",logDirectory="/data"}', values: 90x30 }
      - { series: 'gregor_disk_size_bytes{instance="low",logDirectory="/data"}', values: 1000x30 }
      - { series: 'gregor_disk_free_bytes{instance="filling",logDirectory="/data"}', values: 300-5x30 }
      - { series: 'gregor_disk_size_bytes{instance="filling",logDirectory="/data"}', values: 1000x30 }
      - { series: 'gregor_disk_free_bytes{instance="steady",logDirectory="/data"}', values: 150x30 }
      - { series: 'gregor_disk_size_bytes{instance="steady",logDirectory="/data"}', values: 1000x30 }
      - { series: 'gregor_disk_free_bytes{instance="burst",logDirectory="/data"}', values: 1000-20x30 }
      - { series: 'gregor_disk_size_bytes{instance="burst",logDirectory="/data"}', values: 1000x30 }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorDiskSpaceLow",instance="low"}', value: 1 }
          - { labels: '{alertname="GregorDiskFillingUp",instance="filling"}', value: 1 }

  - name: a group is behind in time, but a large lag that it works off in a minute is no alert
    interval: 1m
    input_series:
      # This group's coordinator moves.
      - series: 'kafka_consumergroup_current_offset_sum{instance="1",consumergroup="stopped"}'
        values: 7x22 stale
      - series: 'kafka_consumergroup_lag_sum{instance="1",consumergroup="stopped"}'
        values: 500x22 stale
      - series: 'kafka_consumergroup_current_offset_sum{instance="2",consumergroup="stopped"}'
        values: _x22 7x8
      - series: 'kafka_consumergroup_lag_sum{instance="2",consumergroup="stopped"}'
        values: _x22 500x8
      - series: 'kafka_consumergroup_current_offset_sum{instance="1",consumergroup="one-stuck"}'
        values: 0+90000x30
      - series: 'kafka_consumergroup_lag_sum{instance="1",consumergroup="one-stuck"}'
        values: 500x30
      - series: 'kafka_consumergroup_current_offset{instance="1",consumergroup="one-stuck",partition="0"}'
        values: 0x30
      - series: 'kafka_consumergroup_lag{instance="1",consumergroup="one-stuck",partition="0"}'
        values: 500x30
      - series: 'kafka_consumergroup_current_offset_sum{instance="1",consumergroup="busy"}'
        values: 0+90000x30
      - series: 'kafka_consumergroup_lag_sum{instance="1",consumergroup="busy"}'
        values: 90000x30
      - series: 'kafka_consumergroup_current_offset_sum{instance="1",consumergroup="marker"}'
        values: 7x30
      - series: 'kafka_consumergroup_lag_sum{instance="1",consumergroup="marker"}'
        values: 1x30
      - series: 'kafka_consumergroup_current_offset_sum{instance="1",consumergroup="recreated-topic"}'
        values: 9000x15 0x15
      - series: 'kafka_consumergroup_lag_sum{instance="1",consumergroup="recreated-topic"}'
        values: 0x30
      - series: 'kafka_consumergroup_current_offset_sum{instance="1",consumergroup="console-consumer-1"}'
        values: 0x30
      - series: 'kafka_consumergroup_lag_sum{instance="1",consumergroup="console-consumer-1"}'
        values: 500x30
    promql_expr_test:
      - expr: count by (alertname, consumergroup) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="GregorGroupBehind",consumergroup="stopped"}', value: 1 }
          - { labels: '{alertname="GregorGroupBehind",consumergroup="one-stuck"}', value: 1 }

  - name: lag is missing for longer than a failover
    interval: 1m
    input_series:
      - { series: 'gregor_group_lag_unknown_partitions{instance="a"}', values: 2x30 }
      - { series: 'gregor_group_lag_omitted_groups{instance="a"}', values: 0x30 }
      - { series: 'gregor_group_lag_unknown_partitions{instance="b"}', values: 0x23 2x2 0x4 }
      - { series: 'gregor_group_lag_omitted_groups{instance="b"}', values: 0x30 }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorGroupLagIncomplete",instance="a"}', value: 1 }

  - name: a log directory has quarantined data
    interval: 1m
    input_series:
      - { series: 'gregor_log_strays{instance="a"}', values: 2x30 }
      - { series: 'gregor_log_strays{instance="b"}', values: 0x30 }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorDataQuarantined",instance="a"}', value: 1 }

  - name: a repair is blocked or does not end, but one that waits for a restart is no alert
    interval: 1m
    input_series:
      - { series: 'gregor_log_damaged_offsets{instance="a",partition="0",status="NoIntactCopy"}', values: 3x30 stale }
      - { series: 'gregor_log_damaged_offsets{instance="a",partition="0",status="Rebuilding"}', values: _x31 3x40 }
      - { series: 'gregor_log_damaged_offsets{instance="a",partition="1",status="NoSpace"}', values: 0x30 stale }
      - { series: 'gregor_log_damaged_offsets{instance="b",partition="0",status="NoIntactCopy"}', values: _x22 3x3 stale }
      - { series: 'gregor_log_damaged_offsets{instance="b",partition="1",status="Rebuilding"}', values: 3x30 stale }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorLogRepairBlocked",instance="a"}', value: 2 }
      - <<: *firing
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="GregorLogRepairSlow",instance="a"}', value: 1 }

  - name: tiered storage fails or is behind
    interval: 1m
    input_series:
      - { series: 'gregor_remote_failing_partitions{instance="a"}', values: 2x30 }
      - { series: 'gregor_remote_failing_partitions{instance="b"}', values: 0x22 2x8 }
      - { series: 'gregor_remote_copy_lag_seconds{instance="a"}', values: 0+60x30 }
      - { series: 'gregor_remote_copy_lag_seconds{instance="b"}', values: 40x30 }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorTieredStorageFailing",instance="a"}', value: 1 }
          - { labels: '{alertname="GregorTieredStorageBehind",instance="a"}', value: 1 }

  - name: an unclean election precedes the first scrape of a process, but an old one is no news after a gap
    interval: 1m
    input_series:
      - { series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="a",instance="1"}', values: 0x4 stale _x16 3x8 }
      - { series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="restarted",instance="1"}', values: 1x30 }
      - { series: 'process_start_time_seconds{job="restarted",instance="1"}', values: 0x20 1260x9 }
      - { series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="b",instance="1"}', values: 2x4 stale _x16 2x8 }
      - { series: 'process_start_time_seconds{job="b",instance="1"}', values: 0x4 stale _x16 0x8 }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="GregorUncleanLeaderElection",job="a"}', value: 1 }
          - { labels: '{alertname="GregorUncleanLeaderElection",job="restarted"}', value: 1 }

  - name: a node stays down for longer than a day
    interval: 1m
    input_series:
      - { series: 'up{job="j",instance="a"}', values: 1 0x1600 }
      - { series: 'gregor_build_info{job="j",instance="a"}', values: 1 stale }
    promql_expr_test:
      - <<: *firing
        eval_time: 26h
        exp_samples:
          - { labels: '{alertname="GregorNodeDown",job="j",instance="a"}', value: 1 }
