{{/* Templates shared by the node pods, the offline pod and the Job that creates Secrets. */}}

{{- define "pontoon.s3keys" -}}
{{- if and (eq .Values.storage "s3") (or .Values.secrets.s3.accessKey .Values.secrets.s3.secretRef) }}true{{ end }}
{{- end }}

{{- define "pontoon.replicaKeys" -}}
{{- if or (.Values.secrets.replica).accessKey (.Values.secrets.replica).secretRef }}true{{ end }}
{{- end }}

{{/* Renders a key of a Secret. Takes a list: the name of the user's own Secret, the renamed keys, and the default key. */}}
{{- define "pontoon.secretKey" -}}
{{- and (first .) (get (index . 1 | default dict) (last .)) | default (last .) | quote }}
{{- end }}

{{/* Renders the files for a bucket's keys. Takes a list: the bucket's section of secrets, and a prefix for the files. */}}
{{- define "pontoon.bucketItems" -}}
{{- $s := first . -}}
[{key: {{ include "pontoon.secretKey" (list $s.secretRef $s.keys "s3AccessKey") }}, path: {{ last . }}-access-key}, {{ "" -}}
{key: {{ include "pontoon.secretKey" (list $s.secretRef $s.keys "s3SecretKey") }}, path: {{ last . }}-secret-key}]
{{- end }}

{{/* Non-empty if startOnly is set. 0 is a valid ordinal. */}}
{{- define "pontoon.startOnly" -}}
{{- if not (kindIs "invalid" .Values.startOnly) }}true{{ end }}
{{- end }}

{{- define "pontoon.image" -}}
{{- $image := .Values.image }}
{{- $repository := $image.repository }}
{{- with (.Values.global).imageRegistry | default $image.registry }}
  {{- /* The first component is a host if it has a dot or a port, or is localhost. */}}
  {{- $repository = printf "%s/%s" (trimSuffix "/" .) (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $repository "") }}
{{- end }}
{{- $repository }}{{ with $image.digest }}@{{ . }}{{ else }}:{{ $image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{/* The container fields of every pod. */}}
{{- define "pontoon.baseContainer" -}}
{{- $v := .Values -}}
name: pontoon
image: {{ include "pontoon.image" . | quote }}
imagePullPolicy: {{ $v.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- if ($v.containerSecurityContext).enabled }}
securityContext:
  {{- omit $v.containerSecurityContext "enabled" | toYaml | nindent 2 }}
{{- end }}
{{- include "pontoon.given" (list 0 (pick $v "resources")) }}
{{- end }}

{{/* The container of a pod that uses a node's volume. */}}
{{- define "pontoon.container" -}}
{{- $v := .Values -}}
{{ include "pontoon.baseContainer" . }}
env:
  - name: POD_IP
    valueFrom:
      fieldRef:
        fieldPath: status.podIP
  # The brackets are required for IPv6 and are accepted for IPv4.
  - name: REGISTRY_CLUSTER_ADVERTISE
    value: "[$(POD_IP)]:7947"
  - name: REGISTRY_CLUSTER_NODE
    valueFrom:
      fieldRef:
        fieldPath: metadata.name
  {{- /* A second rule enables registry tokens, which need TLS. Unlike config.yml, a variable is ignored by older images. */}}
  {{- $tls := or (eq (include "pontoon.scheme" .) "https") (hasPrefix "https://" ((($v.configData).http).host | default "")) }}
  {{- /* These variables can turn off the login or TLS, or name other admins. A node with admins but no login does not start. */}}
  {{- $overridden := regexMatch `"name":"REGISTRY_(AUTH|AUTH_NONE|HTTP_TLS|BOOTSTRAP_ADMINS)"` (toJson $v.extraEnvVars) }}
  {{- if and (include "pontoon.generatedUsers" .) $tls (not $overridden) (not (($v.configData).bootstrap).admins) }}
  - name: REGISTRY_BOOTSTRAP_ADMINS
    value: admin
  {{- end }}
  {{- if include "pontoon.s3keys" . }}
  - name: REGISTRY_STORAGE_S3_ACCESSKEY_FILE
    value: /etc/pontoon/s3-access-key
  - name: REGISTRY_STORAGE_S3_SECRETKEY_FILE
    value: /etc/pontoon/s3-secret-key
  {{- end }}
  {{- if include "pontoon.replicaKeys" . }}
  - name: REGISTRY_REPLICA_S3_ACCESSKEY_FILE
    value: /etc/pontoon/replica-access-key
  - name: REGISTRY_REPLICA_S3_SECRETKEY_FILE
    value: /etc/pontoon/replica-secret-key
  {{- end }}
  {{- with $v.extraEnvVars }}{{ toYaml . | nindent 2 }}{{ end }}
volumeMounts:
  - {name: state, mountPath: /var/lib/pontoon}
  # Mounted without subPath, so that running nodes see changed secrets.
  - {name: config, mountPath: /etc/pontoon, readOnly: true}
  # For `pontoon snapshot verify` and `inspect`.
  - {name: tmp, mountPath: /tmp}
  {{- if eq $v.storage "filesystem" }}
  - {name: layers, mountPath: /var/lib/registry}
  {{- end }}
  {{- with $v.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* The fields of every pod. */}}
{{- define "pontoon.basePod" -}}
{{- $v := .Values }}
{{- $pullSecrets := list }}
{{- range concat ((($v.global).imagePullSecrets) | default list) ($v.imagePullSecrets | default list) }}
  {{- $pullSecrets = append $pullSecrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end -}}
# For the Kubernetes API: the replica count, the keys of service account tokens, or the creation of Secrets.
automountServiceAccountToken: true
enableServiceLinks: false
{{- if ($v.securityContext).enabled }}
securityContext:
  {{- omit $v.securityContext "enabled" | toYaml | nindent 2 }}
{{- end }}
{{- include "pontoon.given" (list 0 (set (pick $v "nodeSelector" "tolerations" "priorityClassName") "imagePullSecrets" (uniq $pullSecrets))) }}
{{- end }}

{{/* A pod that uses a node's volume. The output ends inside the list of volumes, so the caller can append volumes. */}}
{{- define "pontoon.pod" -}}
{{- $v := .Values }}
{{- $name := include "pontoon.fullname" . -}}
serviceAccountName: {{ include "pontoon.account" . | quote }}
{{ include "pontoon.basePod" . }}
{{- include "pontoon.given" (list 0 (pick $v "initContainers" "dnsConfig" "hostAliases")) }}
volumes:
  - name: config
    projected:
      {{- /* Without an fsGroup the files belong to root, so they must be world-readable. */}}
      defaultMode: {{ if and ($v.securityContext).enabled ($v.securityContext).fsGroup }}288 # 0440{{ else }}292 # 0444{{ end }}
      sources:
        - configMap:
            name: {{ $name | quote }}
        - secret:
            name: {{ $v.secrets.haSharedSecretRef | default (print $name "-cluster") | quote }}
            items: [{key: {{ include "pontoon.secretKey" (list $v.secrets.haSharedSecretRef $v.secrets.keys "haSharedSecret") }}, path: secret}]
        {{- if include "pontoon.login" . }}
        - secret:
            name: {{ $v.secrets.htpasswdRef | default (print $name "-users") | quote }}
            items: [{key: {{ include "pontoon.secretKey" (list $v.secrets.htpasswdRef $v.secrets.keys "htpasswd") }}, path: htpasswd}]
        {{- end }}
        {{- if include "pontoon.s3keys" . }}
        - secret:
            name: {{ $v.secrets.s3.secretRef | default (print $name "-s3") | quote }}
            items: {{ include "pontoon.bucketItems" (list $v.secrets.s3 "s3") }}
        {{- end }}
        {{- if include "pontoon.replicaKeys" . }}
        - secret:
            name: {{ $v.secrets.replica.secretRef | default (print $name "-replica") | quote }}
            items: {{ include "pontoon.bucketItems" (list $v.secrets.replica "replica") }}
        {{- end }}
        {{- with $v.tlsSecretName }}
        - secret:
            name: {{ quote . }}
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
        {{- end }}
        {{- with $v.extraConfigSources }}{{ toYaml . | nindent 8 }}{{ end }}
  - name: tmp
    emptyDir: {}
  {{- if eq $v.storage "filesystem" }}
  - name: layers
    persistentVolumeClaim:
      claimName: {{ $v.persistence.existingClaim | default (print $name "-layers") | quote }}
  {{- end }}
  {{- with $v.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
