{{- $name := include "pontoon.fullname" . | quote }}
{{- if .Values.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "pontoon.metadata" (list . "" (dict "name" (include "pontoon.account" .) "annotations" .Values.serviceAccount.annotations)) }}
{{- end }}
{{- if .Values.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "pontoon.metadata" (list . "") }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ $name }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "pontoon.metadata" (list . "") }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "pontoon.account" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
