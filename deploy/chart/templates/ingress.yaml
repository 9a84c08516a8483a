{{- $i := .Values.ingress }}
{{- /* ingress-nginx needs these annotations to transfer layers. Other controllers ignore them. */}}
{{- $annotations := merge dict ($i.annotations | default dict) (.Values.commonAnnotations | default dict) }}
{{- range $key, $value := dict "backend-protocol" (include "pontoon.scheme" . | upper) "proxy-body-size" "0" "proxy-request-buffering" "off" "proxy-read-timeout" "900" "proxy-send-timeout" "900" }}
  {{- $_ := merge $annotations (dict (print "nginx.ingress.kubernetes.io/" $key) $value) }}
{{- end }}
{{- if $i.enabled -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
{{ include "pontoon.metadata" (list . "" (dict "labels" $i.labels "annotations" $annotations)) }}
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
