apiVersion: v2
name: plimsoll
description: A Kafka-compatible broker that stays up when its disks fill
version: 0.3.0
appVersion: "0.3.0"
# A node takes its id from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
