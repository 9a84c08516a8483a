{{/* Templates for the agents, which share layers between machines. */}}

{{/* Renders the values of agent. The defaults are repeated here, because `helm upgrade --reuse-values` ignores those of a newer chart. */}}
{{- define "pontoon.agent" -}}
{{- $agent := dict "createNamespace" true "certsDir" "/etc/containerd/certs.d" "cacheSize" "10GiB" "logLevel" "info"
      "localPort" 5002 "peerPort" 5003 "metricsPort" 5004 "maxUnavailable" "10%" "tolerations" (list (dict "operator" "Exists"))
      "resources" (dict "requests" (dict "cpu" "50m" "memory" "128Mi") "limits" (dict "memory" "512Mi")) }}
{{- range $key, $value := .Values.agent }}{{ $_ := set $agent $key $value }}{{ end }}
{{- $_ := set $agent "namespace" ($agent.namespace | default (print (trunc 57 .Release.Namespace) "-agent")) }}
{{- $_ := set $agent "name" (print (include "pontoon.fullname" .) "-agent") }}
{{- toYaml $agent }}
{{- end }}

{{/* Renders the registry's host as written in image names: agent.registry, or else the only host that other values name. */}}
{{- define "pontoon.agentRegistry" -}}
{{- $v := .Values }}
{{- $http := ($v.configData).http | default dict }}
{{- $hosts := list ($v.credentialProvider).audience (urlParse ($http.host | default "")).host }}
{{- if $v.ingress.enabled }}{{ $hosts = concat $hosts $v.ingress.hosts }}{{ end }}
{{- if ($v.httpRoute).enabled }}{{ $hosts = concat $hosts ($v.httpRoute.hostnames | default list) }}{{ end }}
{{- $port := get (dict "NodePort" $v.service.nodePort "LoadBalancer" $v.service.port) $v.service.type }}
{{- if and $port (not (compact $hosts)) (kindIs "map" $http.tls) }}
  {{- range $http.tls.names }}
    {{- $hosts = append $hosts (printf "%s:%d" . (int $port) | trimSuffix ":443") }}
  {{- end }}
{{- end }}
{{- $hosts = $v.agent.registry | empty | ternary ($hosts | compact | uniq) (list $v.agent.registry) }}
{{- if or (ne (len $hosts) 1) (contains "*" (join "" $hosts)) }}
  {{- fail (printf "agent.registry is missing: set it to the registry's host as written in image names, such as registry.example.com:30500 (the other values name %s)" (join " and " $hosts | default "no host")) }}
{{- end }}
{{- first $hosts }}
{{- end }}

{{- define "pontoon.agentSelector" -}}
app.kubernetes.io/name: {{ print (include "pontoon.name" . | trunc 57) "-agent" | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Like pontoon.metadata, for an object of the agents. Takes a list: the root context, and a dict as for pontoon.metadata. */}}
{{- define "pontoon.agentMetadata" -}}
{{- $agent := include "pontoon.agent" (first .) | fromYaml }}
{{- $own := merge (dict "selector" (include "pontoon.agentSelector" (first .) | fromYaml)) (last .) (pick $agent "name" "namespace") }}
{{- include "pontoon.metadata" (list (first .) "" $own) }}
{{- end }}

{{/* Rejects values with which agents cannot work. */}}
{{- define "pontoon.checkAgent" -}}
{{- $agent := include "pontoon.agent" . | fromYaml }}
{{- if and $agent.createNamespace (eq $agent.namespace .Release.Namespace) }}
  {{- fail "agent.namespace is the registry's namespace, which the chart would make privileged and later delete: name another, or set agent.createNamespace=false" }}
{{- end }}
{{- if ne (list $agent.localPort $agent.peerPort $agent.metricsPort | uniq | len) 3 }}
  {{- fail "agent.localPort, agent.peerPort and agent.metricsPort must differ" }}
{{- end }}
{{- if eq (toString ((.Values.configData).agents).enabled) "false" }}
  {{- fail "got agent.enabled and configData.agents.enabled=false, expected one of them" }}
{{- end }}
{{- if and $agent.ca (not (contains "-----BEGIN CERTIFICATE-----" $agent.ca)) }}
  {{- fail "agent.ca has no certificate in PEM: use --set-file agent.ca=ca.crt" }}
{{- end }}
{{- $isProxied := or .Values.ingress.enabled (.Values.httpRoute).enabled (hasPrefix "https://" (((.Values.configData).http).host | default "")) }}
{{- if and (eq (include "pontoon.scheme" .) "http") (not $isProxied) }}
  {{- fail "agents connect with HTTPS: remove configData.http.tls=none, or set configData.http.host to the https URL of your proxy" }}
{{- end }}
{{- end }}

{{/* Renders a ClusterRole with one rule, and its binding. Takes a list: the root context, a name, the rule, a namespace and its service account. */}}
{{- define "pontoon.agentClusterRole" -}}
{{- $root := first . }}
{{- $name := printf "%s:%s:%s" $root.Release.Namespace (include "pontoon.fullname" $root) (index . 1) }}
{{- $metadata := include "pontoon.agentMetadata" (list $root (dict "name" $name "clusterWide" true)) -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
{{ $metadata }}
rules: [{{ index . 2 }}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
{{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $name }}}
subjects:
  - {kind: ServiceAccount, namespace: {{ index . 3 | quote }}, name: {{ index . 4 | quote }}}
{{- end }}
