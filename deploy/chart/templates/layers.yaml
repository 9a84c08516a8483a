{{- if and (eq .Values.storage "filesystem") (not .Values.persistence.existingClaim) -}}
apiVersion: v1
kind: PersistentVolumeClaim
{{ include "pontoon.metadata" (list . "-layers") }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [{{ .Values.persistence.accessMode }}]
  {{- include "pontoon.claim" .Values.persistence | nindent 2 }}
{{- end }}
