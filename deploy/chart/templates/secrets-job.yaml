{{- if include "pontoon.secretsByJob" . }}
{{- $name := include "pontoon.fullname" . }}
{{- $pod := include "pontoon.secretsPod" . }}
---
apiVersion: batch/v1
kind: Job
{{- /* A Job's template is immutable, so each template gets its own Job. */}}
{{ include "pontoon.metadata" (list . (print "-init-" (sha256sum $pod | trunc 5))) }}
spec:
  template:
    {{- $pod | nindent 4 }}
{{- if .Values.rbac.create }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "pontoon.metadata" (list . "-secrets") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "pontoon.metadata" (list . "-secrets") }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ quote $name }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "pontoon.metadata" (list . "-secrets") }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ print $name "-secrets" | quote }}
subjects:
  - kind: ServiceAccount
    name: {{ print $name "-secrets" | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
{{- end }}
