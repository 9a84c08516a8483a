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
{{ .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "pontoon.fullname" .) "default") }}
{{- end }}

{{- define "pontoon.selector" -}}
app.kubernetes.io/name: {{ include "pontoon.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/*
Renders an object's metadata. Takes a list: the root context, a name suffix, and optionally a dict. Its labels and annotations
are added, its name, namespace and selector replace the defaults, and clusterWide omits the namespace.
*/}}
{{- define "pontoon.metadata" -}}
{{- $root := first . }}
{{- $own := append . dict | rest | rest | first }}
{{- $labels := merge dict ($own.selector | default (include "pontoon.selector" $root | fromYaml)) ($own.labels | default dict) ($root.Values.commonLabels | default dict) }}
{{- $annotations := merge dict ($own.annotations | default dict) ($root.Values.commonAnnotations | default dict) -}}
metadata:
  name: {{ $own.name | default (print (include "pontoon.fullname" $root) (index . 1)) | quote }}
  {{- if not $own.clusterWide }}
  namespace: {{ $own.namespace | default $root.Release.Namespace | quote }}
  {{- end }}
  {{- include "pontoon.given" (list 2 (dict "labels" $labels "annotations" $annotations)) }}
{{- end }}

{{/*
Renders the labels and annotations of a pod that is not a node. It lacks the label by which Services select nodes.
Takes a list: the root context and the component.
*/}}
{{- define "pontoon.taskMetadata" -}}
{{- $root := first . }}
{{- $own := dict "app.kubernetes.io/instance" $root.Release.Name "app.kubernetes.io/component" (last .) }}
{{- $labels := omit (merge $own ($root.Values.commonLabels | default dict)) "app.kubernetes.io/name" }}
{{- include "pontoon.given" (list 0 (dict "labels" $labels "annotations" $root.Values.commonAnnotations)) | trim }}
{{- end }}

{{/* Annotations for objects that must outlive the release. */}}
{{- define "pontoon.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false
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
