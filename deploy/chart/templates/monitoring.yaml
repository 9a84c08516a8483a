{{- with .Values.metrics.rules }}
{{- /* The Prometheus operator names the job after the Service. Another namespace may have a release of the same name. */}}
{{- $own := printf "job=\"%s-nodes\", namespace=%q" (include "pontoon.fullname" $) $.Release.Namespace }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "pontoon.metadata" (list $ "" $.Values.metrics.serviceMonitor) }}
spec:
  {{- . | trimPrefix "\ufeff" | replace `job=~"pontoon.*"` $own | replace "by (job" "by (namespace, job" | nindent 2 }}
{{- end }}
{{- with .Values.metrics.dashboard }}
---
apiVersion: v1
kind: ConfigMap
{{ include "pontoon.metadata" (list $ "-dashboard" (dict "labels" (dict "grafana_dashboard" "1"))) }}
data:
  pontoon.json: {{ trimPrefix "\ufeff" . | quote }}
{{- end }}
