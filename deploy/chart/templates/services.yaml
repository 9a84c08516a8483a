{{- $s := .Values.service -}}
apiVersion: v1
kind: Service
{{ include "pontoon.metadata" (list . "" $s) }}
spec:
  {{- include "pontoon.given" (list 2 (pick $s "type" "clusterIP" "loadBalancerIP" "loadBalancerClass" "loadBalancerSourceRanges" "externalTrafficPolicy")) }}
  selector:
    {{- include "pontoon.selector" . | nindent 4 }}
  ports:
    - name: {{ include "pontoon.scheme" . }}
      appProtocol: {{ include "pontoon.scheme" . }}
      port: {{ int $s.port }}
      targetPort: registry
      {{- include "pontoon.given" (list 6 (pick $s "nodePort")) }}
---
apiVersion: v1
kind: Service
{{ include "pontoon.metadata" (list . "-nodes" (dict "labels" (dict "app.kubernetes.io/component" "nodes"))) }}
spec:
  clusterIP: None
  # Nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "pontoon.selector" . | nindent 4 }}
  ports:
    - {name: gossip, port: 7946, targetPort: gossip, protocol: TCP}
    - {name: gossip-udp, port: 7946, targetPort: gossip-udp, protocol: UDP}
    - {name: nodes, port: 7947, targetPort: nodes, protocol: TCP}
    {{- if .Values.metrics.enabled }}
    - {name: metrics, port: {{ int .Values.metrics.port }}, targetPort: metrics, protocol: TCP}
    {{- end }}
