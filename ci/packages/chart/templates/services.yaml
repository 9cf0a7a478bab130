apiVersion: v1
kind: Service
metadata:
  {{- include "plimsoll.metadata" (list . "-brokers") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready, and while they shut down.
  publishNotReadyAddresses: true
  selector:
    {{- include "plimsoll.selector" . | nindent 4 }}
  ports:
    - {name: tcp-internal, port: 9091}
    - {name: tcp-client, port: 9092}
    - {name: tcp-controller, port: 9093}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "plimsoll.metadata" (list . "-bootstrap") | nindent 2 }}
spec:
  selector:
    {{- include "plimsoll.selector" . | nindent 4 }}
  ports:
    - {name: tcp-client, port: 9092}
