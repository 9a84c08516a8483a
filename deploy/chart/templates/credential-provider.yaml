{{- if and (.Values.credentialProvider).audience .Values.rbac.create }}
{{- $name := printf "%s:%s:audience" .Release.Namespace (include "pontoon.fullname" .) }}
{{- $metadata := include "pontoon.metadata" (list . "" (dict "name" $name "clusterWide" true)) }}
---
# Lets kubelets request service account tokens with the registry's audience.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
{{ $metadata }}
rules:
  - apiGroups: [""]
    resources: [{{ quote .Values.credentialProvider.audience }}]
    verbs: [request-serviceaccounts-token-audience]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
{{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $name }}}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:nodes"}
{{- end }}
