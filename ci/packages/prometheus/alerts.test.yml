# For `promtool test rules`. In each test the node "bad" has the fault, and "good" has a harmless value or a
# brief fault. No other alert may fire.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: nodes and controllers
    interval: 1m
    input_series:
      - {series: 'up{job="plimsoll", instance="bad"}', values: 0x30}
      - {series: 'up{job="plimsoll", instance="good"}', values: 1x28 0 0}
      - {series: 'up{job="other", instance="good"}', values: 0x30}
      - {series: 'plimsoll_controller_fenced_brokers{job="bad", instance="1"}', values: 1x30}
      - {series: 'plimsoll_controller_fenced_brokers{job="good", instance="1"}', values: 0x25 1x4}
      - {series: 'plimsoll_problems{instance="bad"}', values: 1x30}
      - {series: 'plimsoll_problems{instance="good"}', values: 0x27 1 1 1}
      - {series: 'plimsoll_ready{instance="bad"}', values: 0x30}
      - {series: 'plimsoll_ready{instance="good"}', values: 1x27 0 0 0}
      - {series: 'plimsoll_controller_active{job="bad", instance="1"}', values: 0x30}
      - {series: 'plimsoll_controller_active{job="good", instance="1"}', values: 0x30}
      - {series: 'plimsoll_controller_active{job="good", instance="2"}', values: 1x30}
      - {series: 'plimsoll_controller_voter_last_response_seconds{voter="bad"}', values: 0+60x30}
      - {series: 'plimsoll_controller_voter_last_response_seconds{voter="good"}', values: 0.1x30}
      - {series: 'plimsoll_controller_voter_lag_entries{voter="bad"}', values: 5000x30}
      - {series: 'plimsoll_controller_voter_lag_entries{voter="good"}', values: 3x30}
      - {series: 'plimsoll_controller_metadata_dir_state{instance="bad", state="failed"}', values: 1x30}
      - {series: 'plimsoll_controller_metadata_dir_state{instance="good", state="failed"}', values: 0x30}
      - {series: 'plimsoll_controller_metadata_dir_state{instance="good", state="online"}', values: 1x30}
      - {series: 'plimsoll_certificate_expiry_timestamp_seconds{instance="bad"}', values: 86400x30}
      - {series: 'plimsoll_certificate_expiry_timestamp_seconds{instance="good"}', values: 8640000x30}
      - {series: 'plimsoll_open_files{instance="bad"}', values: 896x30}
      - {series: 'plimsoll_max_open_files{instance="bad"}', values: 1024x30}
      - {series: 'plimsoll_open_files{instance="good"}', values: 1000x30}
      - {series: 'plimsoll_max_open_files{instance="good"}', values: 65536x30}
    promql_expr_test:
      - expr: &firing sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="PlimsollNodeDown", job="plimsoll", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollBrokerFenced", job="bad"}', value: 1}
          - {labels: '{alertname="PlimsollNodeProblem", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollNodeNotReady", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollNoActiveController", job="bad"}', value: 1}
          - {labels: '{alertname="PlimsollVoterNotResponding", voter="bad"}', value: 1}
          - {labels: '{alertname="PlimsollVoterLagging", voter="bad"}', value: 1}
          - {labels: '{alertname="PlimsollMetadataDirectoryFailed", instance="bad", state="failed"}', value: 1}
          - {labels: '{alertname="PlimsollCertificateExpiring", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollFileLimitNear", instance="bad"}', value: 1}

  - name: every pod is pending or gone
    interval: 1m
    input_series:
      - {series: 'up{job="plimsoll", instance="bad"}', values: 1x10 stale}
      - {series: 'up{job="other", instance="good"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="PlimsollNodesMissing"}', value: 1}

  - name: disks
    interval: 1m
    input_series:
      - {series: 'up{job="plimsoll", instance="good"}', values: 1x60}
      - {series: 'plimsoll_log_directory_state{instance="bad", path="/a", state="saturated"}', values: 0x29 1}
      - {series: 'plimsoll_log_directory_state{instance="bad", path="/b", state="stalled"}', values: 0x29 1}
      - {series: 'plimsoll_log_directory_state{instance="good", state="saturated"}', values: 0x30}
      - {series: 'plimsoll_log_directory_state{instance="good", state="online"}', values: 1x30}
      - {series: 'plimsoll_log_directory_time_to_full_seconds{instance="bad", path="/c"}', values: 7200-60x30}
      - {series: 'plimsoll_log_directory_time_to_full_seconds{instance="good"}', values: 900000x25 600x4}
      - {series: 'plimsoll_log_directory_free_inodes{instance="bad", path="/d"}', values: 50x30}
      - {series: 'plimsoll_log_directory_total_inodes{instance="bad", path="/d"}', values: 1000x30}
      - {series: 'plimsoll_log_directory_time_to_no_inodes_seconds{instance="bad", path="/e"}', values: 7200-60x30}
      - {series: 'plimsoll_log_directory_free_inodes{instance="good"}', values: 500x30}
      - {series: 'plimsoll_log_directory_total_inodes{instance="good"}', values: 1000x30}
      - {series: 'plimsoll_log_directory_watermark_level{instance="bad"}', values: 2x30}
      - {series: 'plimsoll_log_directory_watermark_level{instance="good"}', values: 1x30}
      - {series: 'plimsoll_log_directory_io_time_seconds_sum{instance="bad", operation="read"}', values: 0+50x30}
      - {series: 'plimsoll_log_directory_io_time_seconds_count{instance="bad", operation="read"}', values: 0+50x30}
      - {series: 'plimsoll_log_directory_io_time_seconds_sum{instance="good", operation="read"}', values: 0+50x30}
      - {series: 'plimsoll_log_directory_io_time_seconds_count{instance="good", operation="read"}', values: 0+50000x30}
      - {series: 'plimsoll_log_directory_io_time_seconds_sum{instance="idle", operation="read"}', values: 1x30}
      - {series: 'plimsoll_log_directory_io_time_seconds_count{instance="idle", operation="read"}', values: 1x30}
      - {series: 'plimsoll_log_directory_io_time_seconds_sum{instance="good", operation="write"}', values: 0+50x30}
      - {series: 'plimsoll_log_directory_io_time_seconds_count{instance="good", operation="write"}', values: 0+5x30}
      - {series: 'plimsoll_log_directory_slow{instance="bad", operation="write"}', values: 0x25 1x4}
      - {series: 'plimsoll_log_directory_slow{instance="good", operation="sync"}', values: 0x28 1 1}
      - {series: 'plimsoll_controller_metadata_dir_slow{instance="bad", operation="sync"}', values: 1x30}
      - {series: 'plimsoll_controller_metadata_dir_slow{instance="good", operation="sync"}', values: 0x28 1 1}
      - {series: 'plimsoll_unrepairable_offsets{instance="bad"}', values: 7x30}
      - {series: 'plimsoll_unrepairable_offsets{instance="good"}', values: 0x30}
      - {series: 'plimsoll_stray_logs{instance="bad"}', values: 1x30}
      - {series: 'plimsoll_stray_logs{instance="good"}', values: 0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="PlimsollLogDirectorySaturated", instance="bad", path="/a", state="saturated"}', value: 1}
          - {labels: '{alertname="PlimsollLogDirectoryFailed", instance="bad", path="/b", state="stalled"}', value: 1}
          - {labels: '{alertname="PlimsollLogDirectoryFillingUp", instance="bad", path="/c"}', value: 1}
          - {labels: '{alertname="PlimsollLogDirectoryShortOfInodes", instance="bad", path="/d"}', value: 1}
          - {labels: '{alertname="PlimsollLogDirectoryShortOfInodes", instance="bad", path="/e"}', value: 1}
          - {labels: '{alertname="PlimsollLogDirectoryNearlyFull", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollLogDirectorySlow", instance="bad", operation="read"}', value: 1}
          - {labels: '{alertname="PlimsollLogDirectorySlow", instance="bad", operation="write"}', value: 1}
          - {labels: '{alertname="PlimsollMetadataDirectorySlow", instance="bad", operation="sync"}', value: 1}
          - {labels: '{alertname="PlimsollUnrepairableRecords", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollStrayLogs", instance="bad"}', value: 1}
    alert_rule_test:
      - alertname: PlimsollLogDirectoryFillingUp
        eval_time: 30m
        exp_alerts:
          - exp_labels: {instance: bad, path: /c, severity: warning}
            exp_annotations:
              summary: /c on bad is full in 1h 30m 0s
              runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsolllogdirectoryfillingup

  - name: partitions and clients
    interval: 1m
    input_series:
      - {series: 'up{job="plimsoll", instance="good"}', values: 1x60}
      - {series: 'plimsoll_offline_partitions{job="bad", instance="1"}', values: 2x30}
      - {series: 'plimsoll_offline_partitions{job="bad", instance="2"}', values: 2x30}
      - {series: 'plimsoll_controller_offline_partitions{job="no-brokers", instance="1"}', values: 2x30}
      - {series: 'plimsoll_offline_partitions{job="good", instance="1"}', values: 0x29 2}
      - {series: 'plimsoll_under_min_isr_partitions{instance="bad"}', values: 1x30}
      - {series: 'plimsoll_under_min_isr_partitions{instance="good"}', values: 0x29 1}
      - {series: 'plimsoll_under_replicated_partitions{instance="bad"}', values: 1x30}
      - {series: 'plimsoll_under_replicated_partitions{instance="good"}', values: 0x25 100x4}
      - {series: 'plimsoll_isr_shrinks_total{instance="bad"}', values: 0+1x30}
      - {series: 'plimsoll_isr_shrinks_total{instance="good"}', values: 0x27 100x2}
      - {series: 'plimsoll_controller_unclean_elections_total{instance="bad"}', values: 0x25 1x4}
      - {series: 'plimsoll_controller_unclean_elections_total{instance="good"}', values: 0 1x29}
      - {series: 'plimsoll_request_errors_total{instance="bad", error="KAFKA_STORAGE_ERROR"}', values: 0+5x30}
      - {series: 'plimsoll_request_errors_total{instance="good", error="KAFKA_STORAGE_ERROR"}', values: 0x28 5 5}
      - {series: 'plimsoll_request_errors_total{instance="good", error="NOT_LEADER_OR_FOLLOWER"}', values: 0+5x30}
      - {series: 'plimsoll_remote_storage_up{instance="bad"}', values: 1x10 0x20}
      - {series: 'plimsoll_remote_storage_up{instance="good"}', values: 1x28 0 0}
      - {series: 'plimsoll_remote_storage_failing_replicas{instance="bad"}', values: 1x30}
      - {series: 'plimsoll_remote_storage_failing_replicas{instance="good"}', values: 0x30}
      - {series: 'plimsoll_consumer_lag_offsets{instance="1", group="bad"}', values: 20000+1000x30}
      - {series: 'plimsoll_consumer_lag_offsets{instance="1", group="catching-up"}', values: 90000-1000x30}
      - {series: 'plimsoll_consumer_lag_offsets{instance="1", group="small"}', values: 0+10x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="PlimsollOfflinePartitions", job="bad"}', value: 1}
          - {labels: '{alertname="PlimsollOfflinePartitions", job="no-brokers"}', value: 1}
          - {labels: '{alertname="PlimsollUnderMinIsr", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollUnderReplicated", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollIsrFlapping", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollUncleanElection", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollRequestErrors", instance="bad", error="KAFKA_STORAGE_ERROR"}', value: 1}
          - {labels: '{alertname="PlimsollConsumerLagGrowing", group="bad"}', value: 1}
          - {labels: '{alertname="PlimsollRemoteStorageDown", instance="bad"}', value: 1}
          - {labels: '{alertname="PlimsollRemoteRecordsUnreadable", instance="bad"}', value: 1}
