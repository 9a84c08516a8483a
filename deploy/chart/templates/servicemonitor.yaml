{{- if .Values.metrics.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "pontoon.metadata" (list . "" .Values.metrics.serviceMonitor) }}
spec:
  selector:
    matchLabels:
      {{- include "pontoon.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: metrics
      path: /metrics
      interval: {{ .Values.metrics.serviceMonitor.interval | quote }}
      {{- include "pontoon.given" (list 6 (pick .Values.metrics.serviceMonitor "relabelings" "metricRelabelings")) }}
{{- end }}
