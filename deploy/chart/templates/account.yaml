{{- $name := include "pontoon.fullname" . | quote }}
{{- if .Values.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "pontoon.account" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "pontoon.selector" . | nindent 4 }}
  {{- include "pontoon.given" (list 2 (pick .Values.serviceAccount "annotations")) }}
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
    name: {{ include "pontoon.account" . }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
