{{/* Non-empty if the nodes require authentication. */}}
{{- define "pontoon.login" -}}
{{- $auth := (.Values.configData).auth }}
{{- if and (kindIs "map" $auth) (eq (toString $auth.none) "false") }}
  {{- fail "configData.auth.none is false: for a login, remove it" }}
{{- end }}
{{- if not (or (eq (toString $auth) "none") (and (kindIs "map" $auth) (hasKey $auth "none"))) }}true{{ end }}
{{- end }}

{{- define "pontoon.scheme" -}}
{{ eq (toString ((.Values.configData).http).tls) "none" | ternary "http" "https" }}
{{- end }}

{{/* Non-empty if the metrics port is open. Probes then use that port, because the kubelet has no client certificate. */}}
{{- define "pontoon.debug" -}}
{{- $tls := ((.Values.configData).http).tls }}
{{- if or .Values.metrics.enabled (and (kindIs "map" $tls) $tls.clientcas) }}true{{ end }}
{{- end }}

{{/* Non-empty if the nodes start as a standby. */}}
{{- define "pontoon.standby" -}}
{{- if ((include "pontoon.config" . | fromYaml).standby).enabled }}true{{ end }}
{{- end }}

{{/* Renders config.yml. It must not depend on replicaCount, because a change to it restarts the pods. */}}
{{- define "pontoon.config" -}}
{{- $v := .Values }}
{{- $name := include "pontoon.fullname" . }}
{{- $domain := printf "%s.svc.%s" .Release.Namespace $v.clusterDomain }}

{{- $storage := dict "filesystem" (dict "rootdirectory" "/var/lib/registry" "shared" true) }}
{{- if ne $v.storage "filesystem" }}
  {{- $storage = include "pontoon.bucket" (list "" $v.storage (get $v $v.storage)) | fromYaml }}
{{- end }}

{{- $http := dict "addr" ":5000" }}
{{- if include "pontoon.debug" . }}
  {{- $_ := set $http "debug" (dict "addr" (printf ":%d" (int $v.metrics.port))) }}
{{- end }}
{{- if $v.tlsSecretName }}
  {{- $_ := set $http "tls" (dict "certificate" "/etc/pontoon/tls.crt" "key" "/etc/pontoon/tls.key") }}
{{- end }}

{{- $cluster := dict "join" (list (printf "%s-nodes.%s" $name $domain)) "expect" 3 "secretfile" "/etc/pontoon/secret" "datadir" "/var/lib/pontoon" }}
{{- $config := dict "version" 0.1 "cluster" $cluster "storage" $storage "http" $http }}
{{- if include "pontoon.login" . }}
  {{- $_ := set $config "auth" (dict "htpasswd" (dict "path" "/etc/pontoon/htpasswd")) }}
{{- end }}
{{- with include "pontoon.replicaDriver" . }}
  {{- $_ := set $config "replica" (include "pontoon.bucket" (list "replica." . (get $v.replica .)) | fromYaml) }}
{{- end }}
{{- if ($v.standby).enabled }}
  {{- $_ := set $config "standby" (dict "enabled" true) }}
{{- end }}
{{- $given := deepCopy ($v.configData | default dict) }}
{{- if eq (toString $given.auth) "local" }}
  {{- /* Local users work beside the htpasswd file, which has the first admin. */}}
  {{- $_ := unset $given "auth" }}
{{- end }}
{{- $config = mustMergeOverwrite $config $given }}
{{- with ($v.credentialProvider).audience }}
  {{- /* Discovery would return the API server's IP address, to which the node does not send its token. */}}
  {{- $account := "/var/run/secrets/kubernetes.io/serviceaccount" }}
  {{- $issuer := dict "name" ($v.credentialProvider.name | default "kubernetes") "profile" "kubernetes" "audience" .
        "issuer" ($v.credentialProvider.issuer | default (print "https://kubernetes.default.svc." $v.clusterDomain))
        "jwks" "https://kubernetes.default.svc/openid/v1/jwks" "ca" (print $account "/ca.crt") "bearerfile" (print $account "/token") }}
  {{- if not (include "pontoon.login" $) }}
    {{- fail "got credentialProvider.audience and configData.auth=none, expected one of them" }}
  {{- end }}
  {{- $_ := set $config.auth "oidc" (append ($config.auth.oidc | default list) $issuer) }}
{{- end }}
{{- if ($v.trivy).enabled }}
  {{- $scan := merge ($config.scan | default dict) (dict "directory" "/var/lib/trivy/data") }}
  {{- range $scan.scanners }}
    {{- if eq (toString .name) "trivy" }}
      {{- fail "got trivy.enabled and a scanner named trivy in configData.scan.scanners, expected one of them" }}
    {{- end }}
  {{- end }}
  {{- $scanners := append ($scan.scanners | default list) (include "pontoon.trivyScanner" . | fromYaml) }}
  {{- $_ := set $config "scan" (set $scan "scanners" $scanners) }}
{{- end }}
{{- if ($v.agent).enabled }}
  {{- $agent := include "pontoon.agent" . | fromYaml }}
  {{- $agents := set ($config.agents | default dict) "enabled" true }}
  {{- if include "pontoon.login" . }}
    {{- $enroll := kindIs "string" $agents.enroll | ternary (list $agents.enroll) ($agents.enroll | default list) }}
    {{- $_ := set $agents "enroll" (append $enroll (printf "system:serviceaccount:%s:%s" $agent.namespace $agent.name) | uniq) }}
  {{- end }}
  {{- $_ := set $config "agents" $agents }}
{{- end }}

{{- $tls := $config.http.tls | default dict }}
{{- if and (kindIs "map" $tls) (not $tls.certificate) }}
  {{- $names := list (printf "%s.%s" $name $domain) (printf "%s.%s.svc" $name .Release.Namespace) (printf "%s.%s" $name .Release.Namespace) $name }}
  {{- $public := (urlParse ($config.http.host | default "")).hostname }}
  {{- $names = concat $names (list "localhost" "127.0.0.1" $public $v.service.loadBalancerIP $v.service.clusterIP) $v.ingress.hosts (($v.httpRoute).hostnames | default list) ($tls.names | default list) }}
  {{- $_ := set $config.http "tls" (set $tls "names" ($names | compact | uniq)) }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{/* Rejects incompatible values. values.schema.json validates names and types. */}}
{{- define "pontoon.check" -}}
{{- $v := .Values }}
{{- /* The API server would reject the Services only after Helm has created the Secrets. Later versions can allow a digit. */}}
{{- $fullname := include "pontoon.fullname" . }}
{{- if and (regexMatch "^[0-9]" $fullname) (not .Release.IsUpgrade) (semverCompare "<1.36-0" .Capabilities.KubeVersion.Version) }}
  {{- fail (printf "got the name %q, but the name of a Service must start with a letter: change the release name, or set fullnameOverride" $fullname) }}
{{- end }}
{{- if has (int $v.replicaCount) (list 1 2) }}
  {{- fail "replicaCount must be 3 or more, or 0 to stop all nodes: fewer than 3 tolerate no failure" }}
{{- end }}
{{- if and $v.offline.args $v.replicaCount }}
  {{- fail "offline.args needs replicaCount=0: no node may run meanwhile" }}
{{- end }}
{{- if and (include "pontoon.startOnly" .) (ge (int $v.startOnly) (int $v.replicaCount)) }}
  {{- fail "startOnly must be lower than replicaCount: the pod must stay when the others start" }}
{{- end }}
{{- if and ($v.httpRoute).enabled (not $v.httpRoute.parentRefs) }}
  {{- fail "httpRoute.enabled needs httpRoute.parentRefs: name the Gateway" }}
{{- end }}
{{- if and (eq $v.storage "filesystem") (or (not $v.persistence.enabled) (ne $v.persistence.accessMode "ReadWriteMany")) }}
  {{- fail "storage=filesystem needs persistence.enabled and persistence.accessMode=ReadWriteMany: all pods share the volume" }}
{{- end }}
{{- range $key := list "haSharedSecret" "htpasswd" }}
  {{- if and (get $v.secrets $key) (get $v.secrets (print $key "Ref")) }}
    {{- fail (printf "got secrets.%s and secrets.%sRef, expected one of them" $key $key) }}
  {{- end }}
{{- end }}
{{- range splitList "\n" $v.secrets.haSharedSecret }}
  {{- if and (trim .) (lt (len (trim .)) 16) }}
    {{- fail "secrets.haSharedSecret has a line of fewer than 16 characters: make one with `pontoon cluster secret`" }}
  {{- end }}
{{- end }}
{{- if and (or $v.secrets.htpasswd $v.secrets.htpasswdRef) (not (include "pontoon.login" .)) }}
  {{- fail "got users in secrets and configData.auth=none, expected one of them" }}
{{- end }}
{{- if and $v.secrets.htpasswd (not (regexMatch `:\$+2[aby]\$` $v.secrets.htpasswd)) }}
  {{- fail "secrets.htpasswd has no line with a bcrypt hash: make one with `htpasswd -Bn USER`" }}
{{- end }}
{{- if ne $v.ingress.path "/" }}
  {{- fail "ingress.path must be /: clients ask for /v2/ and /auth/token" }}
{{- end }}
{{- if and $v.tlsSecretName (eq (include "pontoon.scheme" .) "http") }}
  {{- fail "got tlsSecretName and configData.http.tls=none, expected one of them" }}
{{- end }}
{{- if and $v.metrics.serviceMonitor.enabled (not $v.metrics.enabled) }}
  {{- fail "metrics.serviceMonitor.enabled needs metrics.enabled" }}
{{- end }}
{{- if and $v.metrics.rules (not $v.metrics.serviceMonitor.enabled) }}
  {{- fail "metrics.rules needs metrics.serviceMonitor.enabled" }}
{{- end }}
{{- if and $v.service.nodePort (eq $v.service.type "ClusterIP") }}
  {{- fail "service.nodePort needs service.type NodePort or LoadBalancer" }}
{{- end }}
{{- if and $v.ingress.enabled (not $v.ingress.hosts) }}
  {{- fail "ingress.enabled needs ingress.hosts" }}
{{- end }}
{{- range $key := list "datadir" "addr" "gossip" "node" "advertise" "expect" }}
  {{- if hasKey (($v.configData).cluster | default dict) $key }}
    {{- fail (printf "configData.cluster.%s is the chart's: volumes, ports and hooks rely on it" $key) }}
  {{- end }}
{{- end }}
{{- $http := (include "pontoon.config" . | fromYaml).http }}
{{- if ne $http.addr ":5000" }}
  {{- fail "configData.http.addr is the chart's: set service.port" }}
{{- end }}
{{- if and (include "pontoon.debug" .) (ne $http.debug.addr (printf ":%d" (int $v.metrics.port))) }}
  {{- fail "configData.http.debug.addr is the chart's: set metrics.port" }}
{{- end }}
{{- end }}
