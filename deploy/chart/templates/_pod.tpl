{{/* Templates shared by the node pods, the offline pod and the Jobs. */}}

{{/* Renders a key of a Secret. Takes a list: the name of the user's own Secret, the renamed keys, and the default key. */}}
{{- define "pontoon.secretKey" -}}
{{- and (first .) (get (index . 1 | default dict) (last .)) | default (last .) }}
{{- end }}

{{/* Non-empty if startOnly is set. 0 is a valid ordinal. */}}
{{- define "pontoon.startOnly" -}}
{{- if not (kindIs "invalid" .Values.startOnly) }}true{{ end }}
{{- end }}

{{- define "pontoon.image" -}}
{{ include "pontoon.imageName" (list . .Values.image) }}
{{- end }}

{{/* Takes a list: the root context and the values of an image. */}}
{{- define "pontoon.imageName" -}}
{{- $root := first . }}
{{- $image := last . }}
{{- $repository := $image.repository }}
{{- with ($root.Values.global).imageRegistry | default $image.registry }}
  {{- /* The first component is a host if it has a dot or a port, or is localhost. */}}
  {{- $repository = printf "%s/%s" (trimSuffix "/" .) (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $repository "") }}
{{- end }}
{{- $repository }}{{ with $image.digest }}@{{ . }}{{ else }}:{{ $image.tag | default $root.Chart.AppVersion }}{{ end }}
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
  {{- /* Without the label the variable is empty, which would clear a region in config.yml. */}}
  {{- $ownRegion := or (($v.configData).cluster).region (contains `"name":"REGISTRY_CLUSTER_REGION"` (toJson $v.extraEnvVars)) }}
  {{- if and $v.regionLabel (not $ownRegion) }}
  - name: REGISTRY_CLUSTER_REGION
    valueFrom:
      fieldRef:
        fieldPath: {{ printf "metadata.labels['%s']" $v.regionLabel | quote }}
  {{- end }}
  {{- /* A second rule enables registry tokens, which need TLS. Unlike config.yml, a variable is ignored by older images. */}}
  {{- $tls := or (eq (include "pontoon.scheme" .) "https") (hasPrefix "https://" ((($v.configData).http).host | default "")) }}
  {{- /* These variables can turn off the login or TLS, or name other admins. A node with admins but no login does not start. */}}
  {{- $overridden := regexMatch `"name":"REGISTRY_(AUTH|AUTH_NONE|HTTP_TLS|BOOTSTRAP_ADMINS)"` (toJson $v.extraEnvVars) }}
  {{- if and (include "pontoon.generatedUsers" .) $tls (not $overridden) (not (($v.configData).bootstrap).admins) }}
  - name: REGISTRY_BOOTSTRAP_ADMINS
    value: admin
  {{- end }}
  {{- range (include "pontoon.bucketSecrets" . | fromJson).all }}
  {{- range .items }}
  - name: {{ .variable }}
    value: /etc/pontoon/{{ .path }}
  {{- end }}
  {{- end }}
  {{- if and ($v.trivy).enabled ($v.trivy).secretRef }}
  {{- range list "username" "password" }}
  - name: REGISTRY_SCAN_SCANNERS_{{ (($v.configData).scan).scanners | default list | len }}_ENV_TRIVY_{{ upper . }}
    valueFrom:
      secretKeyRef: {name: {{ quote $v.trivy.secretRef }}, key: {{ . }}}
  {{- end }}
  {{- end }}
  {{- with $v.extraEnvVars }}{{ toYaml . | nindent 2 }}{{ end }}
volumeMounts:
  - {name: state, mountPath: /var/lib/pontoon}
  # Mounted without subPath, so that running nodes see changed secrets.
  - {name: config, mountPath: /etc/pontoon, readOnly: true}
  # For `pontoon backup verify` and `inspect`.
  - {name: tmp, mountPath: /tmp}
  {{- if eq $v.storage "filesystem" }}
  - {name: layers, mountPath: /var/lib/registry}
  {{- end }}
  {{- if ($v.trivy).enabled }}
  - {name: trivy, mountPath: /var/lib/trivy}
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

{{/* The mode of mounted files. Without an fsGroup they belong to root, so they must be world-readable. */}}
{{- define "pontoon.fileMode" -}}
{{ if and (.Values.securityContext).enabled (.Values.securityContext).fsGroup }}288 # 0440{{ else }}292 # 0444{{ end }}
{{- end }}

{{/* The labels and annotations of a Job's pod. Takes a list: the root context and the component. */}}
{{- define "pontoon.jobPodMetadata" -}}
{{- $v := (first .).Values }}
{{- $metadata := include "pontoon.taskMetadata" . | fromYaml }}
{{- $labels := omit (merge $metadata.labels ($v.podLabels | default dict)) "app.kubernetes.io/name" }}
{{- $annotations := merge dict ($v.podAnnotations | default dict) ($metadata.annotations | default dict) }}
{{- include "pontoon.given" (list 2 (dict "labels" $labels "annotations" $annotations)) }}
{{- end }}

{{/* A pod that uses a node's volume. The output ends inside the list of volumes, so the caller can append volumes. */}}
{{- define "pontoon.pod" -}}
{{- $v := .Values }}
{{- $name := include "pontoon.fullname" . -}}
serviceAccountName: {{ include "pontoon.account" . | quote }}
{{ include "pontoon.basePod" . }}
{{- $init := $v.initContainers | default list }}
{{- /* A recovery must not depend on Trivy's image. */}}
{{- if and ($v.trivy).enabled (not $v.offline.args) }}
  {{- $init = append $init (include "pontoon.trivyInstaller" . | fromYaml) }}
{{- end }}
{{- include "pontoon.given" (list 0 (set (pick $v "dnsConfig" "hostAliases") "initContainers" $init)) }}
volumes:
  - name: config
    projected:
      defaultMode: {{ include "pontoon.fileMode" . }}
      sources:
        - configMap:
            name: {{ $name | quote }}
        - secret:
            name: {{ $v.secrets.haSharedSecretRef | default (print $name "-cluster") | quote }}
            items: [{key: {{ include "pontoon.secretKey" (list $v.secrets.haSharedSecretRef $v.secrets.keys "haSharedSecret") | quote }}, path: secret}]
        {{- if include "pontoon.login" . }}
        - secret:
            name: {{ $v.secrets.htpasswdRef | default (print $name "-users") | quote }}
            items: [{key: {{ include "pontoon.secretKey" (list $v.secrets.htpasswdRef $v.secrets.keys "htpasswd") | quote }}, path: htpasswd}]
        {{- end }}
        {{- range (include "pontoon.bucketSecrets" . | fromJson).all }}
        - secret:
            name: {{ quote .name }}
            items:
              {{- range .items }}
              - {key: {{ quote .key }}, path: {{ .path }}}
              {{- end }}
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
  {{- if ($v.trivy).enabled }}
  - name: trivy
    {{- $v.trivy.volume | default (dict "emptyDir" dict) | toYaml | nindent 4 }}
  {{- end }}
  {{- with $v.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
