# Alerts on the names of strimzi.yml, of the kind that a Strimzi cluster has. ci/packages/test-alerts makes each one fire.
groups:
  - name: existing-alerts
    rules:
      - {alert: ReplicasMissing, expr: kafka_server_replicamanager_underreplicatedpartitions >= 1}
      - {alert: BelowMinIsr, expr: kafka_server_replicamanager_underminisrpartitioncount >= 1}
      - {alert: DirectoryOffline, expr: kafka_log_logmanager_offlinelogdirectorycount >= 1}
      - {alert: LeaderMissing, expr: sum by (namespace) (kafka_controller_kafkacontroller_offlinepartitionscount) >= 1}
      - {alert: NotOneController, expr: sum by (namespace) (kafka_controller_kafkacontroller_activecontrollercount) != 1}
