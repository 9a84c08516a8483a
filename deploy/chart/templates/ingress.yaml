{{- $i := .Values.ingress }}
{{- if $i.enabled -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
{{ include "pontoon.metadata" (list . "") }}
    {{- with $i.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- include "pontoon.given" (list 2 (pick $i "annotations")) }}
spec:
  {{- include "pontoon.given" (list 2 (dict "ingressClassName" $i.className "tls" $i.tls)) }}
  rules:
    {{- range $i.hosts }}
    - host: {{ quote . }}
      http:
        paths:
          - path: {{ quote $i.path }}
            pathType: Prefix
            backend:
              service:
                name: {{ include "pontoon.fullname" $ | quote }}
                port:
                  number: {{ int $.Values.service.port }}
    {{- end }}
{{- end }}
