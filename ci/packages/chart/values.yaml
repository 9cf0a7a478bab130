# See docs/operating/kubernetes.md.

image:
  # Required. Build the image from the Containerfile, and push it to a registry that the cluster can read.
  repository: ""
  # The chart's appVersion if empty.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The number of pods. Each is a broker, and its index is its node id.
replicas: 3
# How many of the first pods are also controllers. This cannot change after the installation.
controllers: 3
# The ids of brokers that hold no replicas any more. An upgrade removes only the pods that are listed here.
drained: []

# From `plimsoll random-uuid`. If empty, the installed id stays, and a new one is derived from the namespace and the release.
clusterId: ""
clusterDomain: cluster.local

# One claim and one log directory in each pod for each entry. The first also holds the metadata.
# An entry without storageClass uses the default class.
volumes:
  - name: data
    size: 100Gi

# Keys of server.properties, such as `log.retention.hours: 72`.
config: {}
# Further variables, in Kubernetes' form. Use them for properties that come from a Secret.
env: []
# Options of `plimsoll format`, such as --release-version=4.1.
formatOptions: []

tls:
  # A Secret with tls.crt, tls.key and ca.crt. With it, every Kafka listener uses TLS.
  secretName: ""
  # An entry of that Secret with both the key and the chain, such as tls-combined.pem. It replaces tls.crt and tls.key,
  # and is renewed without a restart.
  combinedPem: ""
  # Whether clients present a certificate: none, requested or required.
  clientAuth: none

sasl:
  # The mechanisms of the client listener. They need TLS.
  mechanisms: []

# The last minute is kept for moving leaderships and syncing the logs. Until then a broker may wait for replicas to catch up.
terminationGracePeriodSeconds: 300
# With OnDelete, a pod gets new values only when it is deleted.
updateStrategy: RollingUpdate

resources:
  requests: {cpu: 500m, memory: 1Gi}
# The ids are those of the image. Set them to null on a platform that assigns its own.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
podAnnotations: {}
podLabels: {}
priorityClassName: ""
serviceAccountName: ""
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
# If empty, the pods prefer different machines.
affinity: {}

monitoring:
  # These three need the Prometheus Operator's resource definitions.
  podMonitor: false
  alerts: false
  strimziNames: false
  # A ConfigMap with the label grafana_dashboard.
  dashboard: false
  # Labels for these objects, by which Prometheus or Grafana selects them.
  labels: {}
  # The address of a copy of the manual, for the alerts' runbook links.
  manualUrl: ""
