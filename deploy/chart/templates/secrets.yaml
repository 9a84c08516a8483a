{{- $s := .Values.secrets }}
{{- $name := include "pontoon.fullname" . }}

{{- if not $s.haSharedSecretRef }}
{{- $secret := b64enc $s.haSharedSecret | default (lookup "v1" "Secret" .Release.Namespace (print $name "-cluster") | dig "data" "haSharedSecret" "") }}
{{- if and (not $secret) (include "pontoon.standby" .) }}
  {{- fail "a standby needs the cluster secret of the primary site: set secrets.haSharedSecret or secrets.haSharedSecretRef" }}
{{- end }}
{{- if and (not $secret) .Release.IsUpgrade }}
  {{- fail (printf "the Secret %s-cluster was not found, and an upgrade makes no new cluster secret: set secrets.haSharedSecret or secrets.haSharedSecretRef; for a dry run say --dry-run=server" $name) }}
{{- end }}
---
apiVersion: v1
kind: Secret
{{ include "pontoon.metadata" (list . "-cluster") }}
  annotations:
    # Kept on uninstall, like the volumes.
    helm.sh/resource-policy: keep
data:
  haSharedSecret: {{ $secret | default (randAlphaNum 43 | printf "%s\n" | b64enc) | quote }}
{{- end }}

{{- if and (include "pontoon.login" .) (not $s.htpasswdRef) }}
---
apiVersion: v1
kind: Secret
{{ include "pontoon.metadata" (list . "-users") }}
  annotations:
    helm.sh/resource-policy: keep
data:
  {{- if $s.htpasswd }}
  htpasswd: {{ b64enc $s.htpasswd | quote }}
  {{- else }}
  {{- with (lookup "v1" "Secret" .Release.Namespace (print $name "-users")).data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- if include "pontoon.standby" $ }}
    {{- fail "a standby needs the users of the primary site: set secrets.htpasswd or secrets.htpasswdRef" }}
  {{- end }}
  {{- $password := randAlphaNum 24 }}
  htpasswd: {{ htpasswd "admin" $password | printf "%s\n" | b64enc | quote }}
  password: {{ b64enc $password | quote }}
  {{- end }}
  {{- end }}
{{- end }}

{{- if and (include "pontoon.s3keys" .) (not $s.s3.secretRef) }}
---
apiVersion: v1
kind: Secret
{{ include "pontoon.metadata" (list . "-s3") }}
data:
  s3AccessKey: {{ b64enc $s.s3.accessKey | quote }}
  s3SecretKey: {{ b64enc $s.s3.secretKey | quote }}
{{- end }}

{{- if ($s.replica).accessKey }}
---
apiVersion: v1
kind: Secret
{{ include "pontoon.metadata" (list . "-replica") }}
data:
  s3AccessKey: {{ b64enc $s.replica.accessKey | quote }}
  s3SecretKey: {{ b64enc $s.replica.secretKey | quote }}
{{- end }}
