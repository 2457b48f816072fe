{{- if .Values.monitoring.prometheusOperator }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: weir
  namespace: {{ quote .Release.Namespace }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  jobLabel: app
  selector:
    matchExpressions:
      - {key: app, operator: In, values: [kube-ovn-controller, kube-ovn-cni, kube-ovn-pinger, kube-ovn-monitor{{ if (.Values.speaker).enabled }}, kube-ovn-speaker{{ end }}]}
  endpoints:
    - port: metrics
      interval: 15s
      {{- with .Values.monitoring.tokenSecret }}
      scheme: https
      # Each program creates its own certificate.
      tlsConfig: {insecureSkipVerify: true}
      authorization:
        credentials: {name: {{ quote . }}, key: token}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: weir-egress-gateways
  namespace: {{ quote .Release.Namespace }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  namespaceSelector: {any: true}
  selector:
    matchLabels: {app: vpc-egress-gateway}
  podMetricsEndpoints:
    # Only gateways with `observability` have this port.
    - {port: metrics, interval: 15s}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: weir
  namespace: {{ quote .Release.Namespace }}
  labels: {{ toJson .Values.monitoring.labels }}
spec: {{ .Files.Get "monitoring/alerts.yaml" | fromYaml | toJson }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: weir-dashboard
  namespace: {{ quote .Release.Namespace }}
  labels:
    grafana_dashboard: "1"
data:
  weir.json: {{ .Files.Get "monitoring/dashboard.json" | quote }}
{{- end }}
