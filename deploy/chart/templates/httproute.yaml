{{- $r := .Values.httpRoute }}
{{- if ($r).enabled -}}
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
{{ include "pontoon.metadata" (list . "" $r) }}
spec:
  {{- include "pontoon.given" (list 2 (pick $r "parentRefs" "hostnames")) }}
  rules:
    - backendRefs:
        - name: {{ include "pontoon.fullname" . | quote }}
          port: {{ int .Values.service.port }}
      {{- include "pontoon.given" (list 6 (pick $r "timeouts")) }}
{{- end }}
