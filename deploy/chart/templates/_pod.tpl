{{/* Templates shared by the node pods and the offline pod. */}}

{{- define "pontoon.s3keys" -}}
{{- if and (eq .Values.storage "s3") (or .Values.secrets.s3.accessKey .Values.secrets.s3.secretRef) }}true{{ end }}
{{- end }}

{{- define "pontoon.replicaKeys" -}}
{{- if or (.Values.secrets.replica).accessKey (.Values.secrets.replica).secretRef }}true{{ end }}
{{- end }}

{{- define "pontoon.container" -}}
{{- $v := .Values -}}
name: pontoon
{{- if $v.image.digest }}
image: {{ printf "%s@%s" $v.image.repository $v.image.digest | quote }}
{{- else }}
image: {{ printf "%s:%s" $v.image.repository ($v.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}
imagePullPolicy: {{ $v.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- if $v.containerSecurityContext.enabled }}
securityContext:
  {{- omit $v.containerSecurityContext "enabled" | toYaml | nindent 2 }}
{{- end }}
{{- include "pontoon.given" (list 0 (pick $v "resources")) }}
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

{{/* The output ends inside the list of volumes, so the caller can append volumes. */}}
{{- define "pontoon.pod" -}}
{{- $v := .Values }}
{{- $name := include "pontoon.fullname" . -}}
serviceAccountName: {{ include "pontoon.account" . }}
enableServiceLinks: false
{{- if $v.securityContext.enabled }}
securityContext:
  {{- omit $v.securityContext "enabled" | toYaml | nindent 2 }}
{{- end }}
{{- include "pontoon.given" (list 0 (pick $v "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "initContainers")) }}
volumes:
  - name: config
    projected:
      {{- /* Without an fsGroup the files belong to root, so they must be world-readable. */}}
      defaultMode: {{ if and $v.securityContext.enabled $v.securityContext.fsGroup }}288 # 0440{{ else }}292 # 0444{{ end }}
      sources:
        - configMap:
            name: {{ $name | quote }}
        - secret:
            name: {{ $v.secrets.haSharedSecretRef | default (print $name "-cluster") | quote }}
            items: [{key: haSharedSecret, path: secret}]
        {{- if include "pontoon.login" . }}
        - secret:
            name: {{ $v.secrets.htpasswdRef | default (print $name "-users") | quote }}
            items: [{key: htpasswd, path: htpasswd}]
        {{- end }}
        {{- if include "pontoon.s3keys" . }}
        - secret:
            name: {{ $v.secrets.s3.secretRef | default (print $name "-s3") | quote }}
            items: [{key: s3AccessKey, path: s3-access-key}, {key: s3SecretKey, path: s3-secret-key}]
        {{- end }}
        {{- if include "pontoon.replicaKeys" . }}
        - secret:
            name: {{ $v.secrets.replica.secretRef | default (print $name "-replica") | quote }}
            items: [{key: s3AccessKey, path: replica-access-key}, {key: s3SecretKey, path: replica-secret-key}]
        {{- end }}
        {{- with $v.tlsSecretName }}
        - secret:
            name: {{ quote . }}
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
        {{- end }}
  - name: tmp
    emptyDir: {}
  {{- if eq $v.storage "filesystem" }}
  - name: layers
    persistentVolumeClaim:
      claimName: {{ $v.persistence.existingClaim | default (print $name "-layers") | quote }}
  {{- end }}
  {{- with $v.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
