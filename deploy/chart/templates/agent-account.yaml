{{- if (.Values.agent).enabled }}
{{- $agent := include "pontoon.agent" . | fromYaml }}
{{- if $agent.createNamespace }}
{{- $labels := dict }}
{{- range list "enforce" "warn" "audit" }}{{ $_ := set $labels (print "pod-security.kubernetes.io/" .) "privileged" }}{{ end }}
---
# Agents need the machine's network and containerd's configuration, which the registry's namespace must not allow.
apiVersion: v1
kind: Namespace
{{ include "pontoon.agentMetadata" (list . (dict "name" $agent.namespace "clusterWide" true "labels" $labels)) }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "pontoon.agentMetadata" (list . dict) }}
{{- if .Values.rbac.create }}
---
# Lets an agent read the zone and labels of its machine.
{{ include "pontoon.agentClusterRole" (list . "agent" `{apiGroups: [""], resources: [nodes], verbs: [get]}` $agent.namespace $agent.name) }}
{{- if include "pontoon.login" . }}
---
# Lets the registry verify the tokens of agents.
{{ include "pontoon.agentClusterRole" (list . "review" `{apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}` .Release.Namespace (include "pontoon.account" .)) }}
{{- end }}
{{- end }}

{{- /* A pod can use only the pull secrets of its own namespace. */}}
{{- if and (kindIs "invalid" $agent.imagePullSecrets) (ne $agent.namespace .Release.Namespace) }}
{{- range (include "pontoon.basePod" . | fromYaml).imagePullSecrets }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace .name }}
{{- if not $secret }}
  {{- fail (printf "cannot read the pull secret %s to copy it for the agents: create a pull secret in the namespace %s and list it in agent.imagePullSecrets, or set that to []" .name $agent.namespace) }}
{{- end }}
---
apiVersion: v1
kind: Secret
{{ include "pontoon.agentMetadata" (list $ (dict "name" .name)) }}
{{ pick $secret "type" "data" | toYaml }}
{{- end }}
{{- end }}
{{- end }}
