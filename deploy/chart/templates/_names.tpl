{{- define "pontoon.name" -}}
{{ .Values.nameOverride | default .Chart.Name }}
{{- end }}

{{/* At most 52 characters: the label controller-revision-hash adds 11 to the StatefulSet's name and is limited to 63. */}}
{{- define "pontoon.fullname" -}}
{{- $name := include "pontoon.name" . }}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- .Values.fullnameOverride | default $full | replace "." "-" | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "pontoon.account" -}}
{{ .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "pontoon.fullname" .) "default") | quote }}
{{- end }}

{{- define "pontoon.selector" -}}
app.kubernetes.io/name: {{ include "pontoon.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Renders an object's metadata. Takes a list: the root context and a name suffix. The caller can append labels. */}}
{{- define "pontoon.metadata" -}}
{{- $root := first . -}}
metadata:
  name: {{ print (include "pontoon.fullname" $root) (last .) | quote }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels:
    {{- include "pontoon.selector" $root | nindent 4 }}
{{- end }}

{{/* Renders the non-empty entries of a dict. Takes a list: the indentation and the dict. */}}
{{- define "pontoon.given" -}}
{{- range $key, $value := last . }}
{{- if $value }}
{{- dict $key $value | toYaml | nindent (first $) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "pontoon.claim" -}}
resources:
  requests:
    storage: {{ .size | quote }}
{{- with .storageClass }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
{{- end }}
