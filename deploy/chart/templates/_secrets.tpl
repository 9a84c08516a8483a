{{/* Non-empty if the users are the generated user admin. */}}
{{- define "pontoon.generatedUsers" -}}
{{- if and (include "pontoon.login" .) (not .Values.secrets.htpasswd) (not .Values.secrets.htpasswdRef) }}true{{ end }}
{{- end }}

{{/*
Renders which generated Secrets a Job creates, as a dict with the keys cluster and users.

Helm generates a Secret only if it is connected to Kubernetes, and can therefore see that the Secret is missing. Otherwise, as
with `helm template` and Argo CD, each rendering would replace the Secret with a new one.
*/}}
{{- define "pontoon.secretsByJob" -}}
{{- $s := .Values.secrets }}
{{- $wanted := dict "cluster" (not (or $s.haSharedSecret $s.haSharedSecretRef)) "users" (eq (include "pontoon.generatedUsers" .) "true") }}
{{- /* Every namespace has this ConfigMap. A user who is about to create the namespace may also read namespaces. */}}
{{- if and (or $wanted.cluster $wanted.users) (not (lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt")) }}
  {{- if not (lookup "v1" "Namespace" "" "kube-system") }}{{ toYaml $wanted }}{{ end }}
{{- end }}
{{- end }}

{{/* Renders the pod template of that Job. */}}
{{- define "pontoon.secretsPod" -}}
{{- $name := include "pontoon.fullname" . }}
{{- $byJob := include "pontoon.secretsByJob" . | fromYaml -}}
metadata:
  {{- include "pontoon.jobPodMetadata" (list . "secrets") }}
spec:
  restartPolicy: Never
  {{- include "pontoon.given" (list 2 (dict "affinity" (pick (.Values.affinity | default dict) "nodeAffinity"))) }}
  serviceAccountName: {{ .Values.rbac.create | ternary (print $name "-secrets") (include "pontoon.account" .) | quote }}
  {{- include "pontoon.basePod" . | nindent 2 }}
  containers:
    - {{ include "pontoon.baseContainer" . | indent 6 | trim }}
      args:
        - cluster
        - init-secrets
        - {{ quote $name }}
        {{- if $byJob.cluster }}
        - --cluster-secret={{ $name }}-cluster
        {{- end }}
        {{- if $byJob.users }}
        - --users={{ $name }}-users
        {{- end }}
      {{- if .Values.rbac.create }}
      {{- /* Unlike a flag, a variable is ignored by older images, so the image can be rolled back. */}}
      env:
        - name: PONTOON_INIT_CONFIGMAP
          value: {{ print $name "-secrets" | quote }}
      {{- end }}
{{- end }}
