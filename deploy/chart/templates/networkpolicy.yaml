{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "pontoon.metadata" (list . "") }}
spec:
  podSelector:
    matchLabels:
      {{- include "pontoon.selector" . | nindent 6 }}
  # Egress is unrestricted, because the addresses of the object store, DNS and the API server are not known here.
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 5000, protocol: TCP}
      {{- include "pontoon.given" (list 6 (pick .Values.networkPolicy "from")) }}
    - ports:
        - {port: 7946, protocol: TCP}
        - {port: 7946, protocol: UDP}
        - {port: 7947, protocol: TCP}
      from:
        - podSelector:
            matchLabels:
              {{- include "pontoon.selector" . | nindent 14 }}
    {{- if and .Values.metrics.enabled .Values.networkPolicy.metricsFrom }}
    - ports:
        - {port: {{ int .Values.metrics.port }}, protocol: TCP}
      from:
        {{- toYaml .Values.networkPolicy.metricsFrom | nindent 8 }}
    {{- end }}
{{- end }}
