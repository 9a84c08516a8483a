{{- with .Values.podDisruptionBudget -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "pontoon.metadata" (list $ "") }}
spec:
  {{- hasKey . "minAvailable" | ternary (omit . "maxUnavailable") . | toYaml | nindent 2 }}
  selector:
    matchLabels:
      {{- include "pontoon.selector" $ | nindent 6 }}
{{- end }}
