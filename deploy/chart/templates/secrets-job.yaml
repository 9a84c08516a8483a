{{- if include "pontoon.secretsByJob" . }}
{{- $name := include "pontoon.fullname" . }}
{{- $pod := include "pontoon.secretsPod" . }}
{{- /*
The Job must protect existing Secrets before Argo CD prunes them. An earlier sync wave would not ensure that: Argo CD prunes in
reverse order of waves, so an obsolete Job would move the Secrets into the Job's wave. The pods' account does not exist in PreSync.
*/}}
{{- $hook := dict }}
{{- $jobHook := dict }}
{{- if .Values.rbac.create }}
  {{- $preSync := dict "argocd.argoproj.io/hook" "PreSync" }}
  {{- $hook = dict "annotations" $preSync }}
  {{- $jobHook = dict "annotations" (merge (dict "argocd.argoproj.io/hook-delete-policy" "BeforeHookCreation,HookSucceeded") $preSync) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
{{- /* A Job's template is immutable, so each template gets its own Job. */}}
{{ include "pontoon.metadata" (list . (print "-init-" (sha256sum $pod | trunc 5)) $jobHook) }}
spec:
  # Without a deadline, a wrong image would block all later syncs of Argo CD.
  activeDeadlineSeconds: 900
  template:
    {{- $pod | nindent 4 }}
{{- if .Values.rbac.create }}
---
apiVersion: v1
kind: ConfigMap
{{- /* The Job records its success here. A StatefulSet or claim that is older than this object belongs to an existing installation. */}}
{{ include "pontoon.metadata" (list . "-secrets" $hook) }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "pontoon.metadata" (list . "-secrets" $hook) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "pontoon.metadata" (list . "-secrets" $hook) }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: ["{{ $name }}-cluster", "{{ $name }}-users"]
    verbs: [patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: ["{{ $name }}-secrets"]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: ["state-{{ $name }}-0", "state-{{ $name }}-1", "state-{{ $name }}-2"]
    verbs: [get]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ quote $name }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "pontoon.metadata" (list . "-secrets" $hook) }}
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
