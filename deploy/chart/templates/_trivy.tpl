{{/* The nodes run Trivy as a program. An init container copies it from its image to the volume that also holds its databases. */}}

{{/* The entry of scan.scanners. */}}
{{- define "pontoon.trivyScanner" -}}
{{- $trivy := .Values.trivy }}
{{- $env := deepCopy (($trivy.settings).env | default dict) }}
{{- with $trivy.dbRepository }}{{ $_ := set $env "TRIVY_DB_REPOSITORY" . }}{{ end }}
{{- with $trivy.javaDBRepository }}{{ $_ := set $env "TRIVY_JAVA_DB_REPOSITORY" . }}{{ end -}}
name: trivy
trivy: /var/lib/trivy/trivy
{{- include "pontoon.given" (list 0 (merge (dict "env" $env) ($trivy.settings | default dict))) }}
{{- end }}

{{- define "pontoon.trivyInstaller" -}}
{{- $image := required "trivy.image is missing: upgrade with --reset-then-reuse-values instead of --reuse-values" .Values.trivy.image -}}
name: trivy
image: {{ include "pontoon.imageName" (list . $image) | quote }}
command: [cp, /usr/local/bin/trivy, /var/lib/trivy/trivy]
volumeMounts:
  - {name: trivy, mountPath: /var/lib/trivy}
{{ omit (include "pontoon.baseContainer" . | fromYaml) "name" "image" | toYaml }}
{{- end }}
