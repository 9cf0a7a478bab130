# Recording rules that give Plimsoll's series the names of Strimzi's JMX exporter, for the alerts and the Kafka dashboard
# that were written for it. They keep the target's labels. docs/operating/monitoring.md lists the differences.
groups:
  - name: plimsoll-strimzi-names
    rules:
      - record: kafka_controller_kafkacontroller_activecontrollercount
        expr: plimsoll_controller_active
      # Every controller knows the number, and the dashboard adds up the controllers.
      - record: kafka_controller_kafkacontroller_offlinepartitionscount
        expr: plimsoll_controller_offline_partitions * plimsoll_controller_active
      - record: kafka_controller_controllerstats_uncleanleaderelections_total
        expr: plimsoll_controller_unclean_elections_total

      - record: kafka_server_replicamanager_leadercount
        expr: plimsoll_leaders
      - record: kafka_server_replicamanager_partitioncount
        expr: plimsoll_partitions
      - record: kafka_server_replicamanager_underreplicatedpartitions
        expr: plimsoll_under_replicated_partitions
      - record: kafka_server_replicamanager_underminisrpartitioncount
        expr: plimsoll_under_min_isr_partitions
      - record: kafka_cluster_partition_underminisr
        expr: plimsoll_under_min_isr_partitions
      - record: kafka_cluster_partition_atminisr
        expr: plimsoll_at_min_isr_partitions

      # Kafka takes a full directory offline, so a saturated one must raise the same alert.
      - record: kafka_log_logmanager_offlinelogdirectorycount
        expr: sum without (path, state) (plimsoll_log_directory_state{state!="online"})
      - record: kafka_log_log_size
        expr: plimsoll_topic_size_bytes
        labels: {partition: all}

      - record: kafka_server_brokertopicmetrics_bytesin_total
        expr: plimsoll_topic_produced_bytes_total
      - record: kafka_server_brokertopicmetrics_bytesout_total
        expr: plimsoll_topic_consumed_bytes_total
      - record: kafka_server_brokertopicmetrics_messagesin_total
        expr: plimsoll_topic_produced_records_total

      # Requests are not counted by topic, and the dashboard ignores series without one. No topic can have this name.
      - record: kafka_server_brokertopicmetrics_totalproducerequests_total
        expr: sum without (api) (plimsoll_request_time_seconds_count{api="Produce"})
        labels: {topic: (all)}
      - record: kafka_server_brokertopicmetrics_totalfetchrequests_total
        expr: sum without (api) (plimsoll_request_time_seconds_count{api="Fetch"})
        labels: {topic: (all)}
      # An error has no series until it occurs, so each broker starts from zero. A change of leader is no failure.
      - record: kafka_server_brokertopicmetrics_failedproducerequests_total
        expr: >-
          sum without (api, error) (plimsoll_request_errors_total{api="Produce", error!~"NOT_LEADER_OR_FOLLOWER|UNKNOWN_TOPIC_.*"})
          or 0 * plimsoll_leaders
        labels: {topic: (all)}
      - record: kafka_server_brokertopicmetrics_failedfetchrequests_total
        expr: >-
          sum without (api, error) (plimsoll_request_errors_total{api="Fetch", error!~"NOT_LEADER_OR_FOLLOWER|UNKNOWN_TOPIC_.*|.*_LEADER_EPOCH"})
          or 0 * plimsoll_leaders
        labels: {topic: (all)}

      - record: kafka_server_socket_server_metrics_connection_count
        expr: plimsoll_connections
      - record: process_open_fds
        expr: plimsoll_open_files
