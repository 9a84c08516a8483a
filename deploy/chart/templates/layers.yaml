{{- if and (eq .Values.storage "filesystem") (not .Values.persistence.existingClaim) -}}
apiVersion: v1
kind: PersistentVolumeClaim
{{ include "pontoon.metadata" (list . "-layers" (dict "annotations" (merge (include "pontoon.keep" . | fromYaml) (.Values.persistence.annotations | default dict)))) }}
spec:
  accessModes: [{{ .Values.persistence.accessMode }}]
  {{- include "pontoon.claim" .Values.persistence | nindent 2 }}
{{- end }}
