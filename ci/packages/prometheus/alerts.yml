# Alert rules for Plimsoll. They expect one job for each cluster, with "plimsoll" in its name.
# The runbook links point to the Debian package's copy of the manual. To use your own:
#   sed -i 's|file:///usr/share/doc/plimsoll|https://HOST/PATH|' alerts.yml
groups:
  - name: plimsoll
    rules:
      - alert: PlimsollNodeDown
        expr: up{job=~".*plimsoll.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollnodedown

      - alert: PlimsollNodesMissing
        expr: absent(up{job=~".*plimsoll.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus finds no node to scrape"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollnodesmissing

      - alert: PlimsollBrokerFenced
        expr: max without (instance, pod, kubernetes_pod_name) (plimsoll_controller_fenced_brokers) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} registered brokers are fenced"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollbrokerfenced

      - alert: PlimsollNodeProblem
        expr: plimsoll_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a problem that its /health names"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollnodeproblem

      - alert: PlimsollNodeNotReady
        expr: plimsoll_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollnodenotready

      - alert: PlimsollNoActiveController
        expr: sum without (instance, pod, kubernetes_pod_name) (plimsoll_controller_active) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no active controller"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollnoactivecontroller

      - alert: PlimsollVoterNotResponding
        expr: plimsoll_controller_voter_last_response_seconds > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Controller {{ $labels.voter }} does not respond to the leader"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollvoternotresponding

      - alert: PlimsollVoterLagging
        expr: plimsoll_controller_voter_lag_entries > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Controller {{ $labels.voter }} is {{ $value }} entries behind"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollvoterlagging

      - alert: PlimsollMetadataDirectoryFailed
        expr: plimsoll_controller_metadata_dir_state{state=~"failed|stalled|repairing"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The metadata directory of {{ $labels.instance }} is {{ $labels.state }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollmetadatadirectoryfailed

      - alert: PlimsollLogDirectorySaturated
        expr: plimsoll_log_directory_state{state="saturated"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} is full"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsolllogdirectorysaturated

      - alert: PlimsollLogDirectoryFillingUp
        expr: plimsoll_log_directory_time_to_full_seconds < 4 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} is full in {{ $value | humanizeDuration }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsolllogdirectoryfillingup

      - alert: PlimsollLogDirectoryShortOfInodes
        expr: >-
          plimsoll_log_directory_free_inodes / plimsoll_log_directory_total_inodes < 0.1
          or plimsoll_log_directory_time_to_no_inodes_seconds < 4 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} is running out of inodes"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsolllogdirectoryshortofinodes

      - alert: PlimsollLogDirectoryNearlyFull
        expr: plimsoll_log_directory_watermark_level >= 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} is past its high disk watermark"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsolllogdirectorynearlyfull

      - alert: PlimsollLogDirectoryFailed
        expr: plimsoll_log_directory_state{state=~"offline|stalled|detached"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} is {{ $labels.state }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsolllogdirectoryfailed

      - alert: PlimsollLogDirectorySlow
        # The broker judges its writes and syncs. Reads are judged here, over longer than one slow read stays in a rate.
        expr: >-
          plimsoll_log_directory_slow == 1 or
          rate(plimsoll_log_directory_io_time_seconds_sum{operation="read"}[2m]) / rate(plimsoll_log_directory_io_time_seconds_count[2m]) > 0.5
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.operation }}s in {{ $labels.path }} on {{ $labels.instance }} are slow"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsolllogdirectoryslow

      - alert: PlimsollMetadataDirectorySlow
        expr: plimsoll_controller_metadata_dir_slow == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.operation }}s in the metadata directory of {{ $labels.instance }} are slow"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollmetadatadirectoryslow

      - alert: PlimsollOfflinePartitions
        expr: max without (instance, pod, kubernetes_pod_name) (plimsoll_offline_partitions or plimsoll_controller_offline_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions without a leader: {{ $value }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollofflinepartitions

      - alert: PlimsollUnderMinIsr
        expr: plimsoll_under_min_isr_partitions > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions on {{ $labels.instance }} that refuse acks=all: {{ $value }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollunderminisr

      - alert: PlimsollUnderReplicated
        expr: plimsoll_under_replicated_partitions > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Under-replicated partitions on {{ $labels.instance }}: {{ $value }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollunderreplicated

      - alert: PlimsollIsrFlapping
        expr: increase(plimsoll_isr_shrinks_total[5m]) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "Replicas keep leaving the ISRs of {{ $labels.instance }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollisrflapping

      - alert: PlimsollUncleanElection
        expr: increase(plimsoll_controller_unclean_elections_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A leader was elected that may lack committed records"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsolluncleanelection

      - alert: PlimsollUnrepairableRecords
        expr: plimsoll_unrepairable_offsets > 0
        labels: {severity: critical}
        annotations:
          summary: "Damaged offsets without a healthy copy on {{ $labels.instance }}: {{ $value }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollunrepairablerecords

      - alert: PlimsollStrayLogs
        expr: plimsoll_stray_logs > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Stray logs on {{ $labels.instance }}: {{ $value }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollstraylogs

      - alert: PlimsollRequestErrors
        expr: rate(plimsoll_request_errors_total{error=~"UNKNOWN_SERVER_ERROR|KAFKA_STORAGE_ERROR|NOT_ENOUGH_REPLICAS"}[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails {{ $labels.api }} requests with {{ $labels.error }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollrequesterrors

      - alert: PlimsollConsumerLagGrowing
        expr: max without (instance, pod, kubernetes_pod_name) (plimsoll_consumer_lag_offsets) > 10000
          and max without (instance, pod, kubernetes_pod_name) (deriv(plimsoll_consumer_lag_offsets[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is falling behind in {{ $labels.topic }}"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollconsumerlaggrowing

      - alert: PlimsollRemoteStorageDown
        expr: plimsoll_remote_storage_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use remote storage"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollremotestoragedown

      - alert: PlimsollRemoteRecordsUnreadable
        expr: plimsoll_remote_storage_failing_replicas > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has replicas whose remote records are failing"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollremoterecordsunreadable

      - alert: PlimsollCertificateExpiring
        expr: plimsoll_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} has less than two weeks left"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollcertificateexpiring

      - alert: PlimsollFileLimitNear
        expr: plimsoll_open_files / plimsoll_max_open_files > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 80% of its file descriptors"
          runbook_url: file:///usr/share/doc/plimsoll/operating/alerts.md#plimsollfilelimitnear
