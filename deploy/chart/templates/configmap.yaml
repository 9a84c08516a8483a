apiVersion: v1
kind: ConfigMap
{{ include "pontoon.metadata" (list . "") }}
data:
  config.yml: |
    {{- include "pontoon.config" . | nindent 4 }}
