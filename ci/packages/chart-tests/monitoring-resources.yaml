# The fields of the Prometheus Operator's two resources that the chart uses. The API server refuses any other field.
podmonitors:
  kind: PodMonitor
  spec:
    type: object
    required: [selector]
    properties:
      selector:
        type: object
        properties:
          matchLabels: &strings {type: object, additionalProperties: {type: string}}
      podMetricsEndpoints:
        type: array
        items:
          type: object
          properties:
            port: {type: string}
            path: {type: string}
            relabelings:
              type: array
              items:
                type: object
                properties:
                  action: {type: string, enum: [replace]}
                  targetLabel: {type: string}
                  replacement: {type: string}
                  sourceLabels: {type: array, items: {type: string}}
prometheusrules:
  kind: PrometheusRule
  spec:
    type: object
    properties:
      groups:
        type: array
        items:
          type: object
          required: [name]
          properties:
            name: {type: string}
            rules:
              type: array
              items:
                type: object
                required: [expr]
                properties:
                  alert: {type: string}
                  record: {type: string}
                  expr: {type: string}
                  for: {type: string}
                  labels: *strings
                  annotations: *strings
