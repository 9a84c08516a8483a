{{- if (.Values.agent).enabled }}
{{- include "pontoon.checkAgent" . }}
{{- $v := .Values }}
{{- $agent := include "pontoon.agent" . | fromYaml }}
{{- $selector := include "pontoon.agentSelector" . | fromYaml }}
{{- $certs := clean $agent.certsDir }}
{{- /* Any other parent, such as /etc, would expose unrelated files. */}}
{{- $hasConfig := eq (dir $certs | base) "containerd" }}
{{- $hasDocker := eq $certs "/etc/containerd/certs.d" }}
{{- $pullSecrets := list }}
{{- range kindIs "invalid" $agent.imagePullSecrets | ternary (include "pontoon.basePod" . | fromYaml).imagePullSecrets $agent.imagePullSecrets }}
  {{- $pullSecrets = append $pullSecrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end }}
{{- $probed := printf "port: %d%s" (int $agent.metricsPort) (ternary "" ", host: 127.0.0.1" $v.metrics.enabled) }}
---
apiVersion: apps/v1
kind: DaemonSet
{{ include "pontoon.agentMetadata" (list . dict) }}
spec:
  # No surge, because two agents on a machine would need the same ports.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: {{ toJson $agent.maxUnavailable }}}}
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      {{- $annotations := merge dict ($agent.podAnnotations | default dict) ($v.commonAnnotations | default dict) }}
      {{- with $agent.ca }}{{ $_ := set $annotations "checksum/ca" (sha256sum .) }}{{ end }}
      {{- include "pontoon.given" (list 6 (dict "annotations" $annotations "labels" (merge dict $selector ($agent.podLabels | default dict) ($v.commonLabels | default dict)))) }}
    spec:
      serviceAccountName: {{ quote $agent.name }}
      automountServiceAccountToken: {{ $v.rbac.create }}
      enableServiceLinks: false
      # containerd reaches the agent on loopback, and both resolve the registry's name in the same way.
      hostNetwork: true
      dnsPolicy: Default
      {{- $nodeSelector := merge dict ($agent.nodeSelector | default dict) (dict "kubernetes.io/os" "linux") }}
      {{- include "pontoon.given" (list 6 (merge (dict "nodeSelector" $nodeSelector "imagePullSecrets" $pullSecrets) (pick $agent "tolerations" "affinity" "priorityClassName"))) }}
      containers:
        - name: agent
          image: {{ include "pontoon.image" . | quote }}
          imagePullPolicy: {{ $v.image.pullPolicy }}
          terminationMessagePolicy: FallbackToLogsOnError
          args:
            - agent
            - {{ print "--registry=" (include "pontoon.agentRegistry" .) | quote }}
            {{- if include "pontoon.login" . }}
            - --secret-file=/etc/pontoon/token
            {{- end }}
            - --name=$(NODE_NAME)
            {{- if $v.rbac.create }}
            - --kubernetes-node=$(NODE_NAME)
            {{- end }}
            {{- range $key, $value := $agent.labels }}
            - {{ printf "--label=%s=%s" $key $value | quote }}
            {{- end }}
            - --advertise=$(HOST_IP)
            - --listen=127.0.0.1:{{ int $agent.localPort }}
            {{- /* The brackets are required for IPv6 and are accepted for IPv4. */}}
            - --peer-listen=[$(HOST_IP)]:{{ int $agent.peerPort }}
            - --metrics-listen={{ ternary "[$(HOST_IP)]" "127.0.0.1" $v.metrics.enabled }}:{{ int $agent.metricsPort }}
            - --data-dir=/var/lib/pontoon-agent
            - {{ print "--cache-size=" $agent.cacheSize | quote }}
            - {{ print "--containerd-certs-dir=" $certs | quote }}
            - --cleanup-on-exit
            - --log-level={{ $agent.logLevel }}
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            # Adds the machine's CAs and agent.ca to those of the image.
            - {name: SSL_CERT_DIR, value: "/etc/host-ca:/etc/pontoon/ca"}
            {{- with $agent.extraEnvVars }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: peers, containerPort: {{ int $agent.peerPort }}, protocol: TCP}
            - {name: metrics, containerPort: {{ int $agent.metricsPort }}, protocol: TCP}
          securityContext:
            # The owner of containerd's configuration. It needs no capability to edit it.
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          {{- include "pontoon.given" (list 10 (pick $agent "resources")) }}
          startupProbe:
            httpGet: {path: /livez, {{ $probed }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          # The watchdog. Pulls that wait for a hung agent continue from the registry when it is killed.
          livenessProbe:
            httpGet: {path: /livez, {{ $probed }}}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
            terminationGracePeriodSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, {{ $probed }}}
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/pontoon-agent}
            # At the machine's own path, because hosts.toml refers to files in it.
            - {name: containerd, mountPath: {{ quote $certs }}}
            {{- if $hasConfig }}
            # Lets the agent report a config.toml without config_path.
            - {name: containerd-config, mountPath: {{ dir $certs | quote }}, readOnly: true}
            {{- end }}
            {{- if $hasDocker }}
            # Often second in config_path. A new folder in the first hides the registry's certificates here, so the agent must name them.
            - {name: docker, mountPath: /etc/docker/certs.d, readOnly: true}
            {{- end }}
            - {name: host-ca, mountPath: /etc/host-ca, readOnly: true}
            # These hide the image's config.yml and data folder, for which `pontoon doctor` would expect a node.
            - {name: config, mountPath: /etc/pontoon, readOnly: true}
            - {name: empty, mountPath: /var/lib/pontoon, readOnly: true}
      volumes:
        # Not a hostPath: the kubelet deletes an emptyDir with its pod, and can reclaim it when the disk fills.
        - {name: data, emptyDir: {}}
        - {name: containerd, hostPath: {path: {{ quote $certs }}, type: DirectoryOrCreate}}
        {{- if $hasConfig }}
        - {name: containerd-config, hostPath: {path: {{ dir $certs | quote }}, type: DirectoryOrCreate}}
        {{- end }}
        {{- if $hasDocker }}
        - {name: docker, hostPath: {path: /etc/docker/certs.d, type: DirectoryOrCreate}}
        {{- end }}
        - {name: host-ca, hostPath: {path: /etc/ssl/certs}}
        - {name: empty, emptyDir: {}}
        - name: config
          projected:
            sources:
              - serviceAccountToken: {path: token, audience: pontoon-agent}
              {{- if $agent.ca }}
              - configMap: {name: {{ quote $agent.name }}, items: [{key: ca.crt, path: ca/ca.crt}]}
              {{- end }}
{{- with $agent.ca }}
---
apiVersion: v1
kind: ConfigMap
{{ include "pontoon.agentMetadata" (list $ dict) }}
data:
  ca.crt: {{ trimPrefix "\ufeff" . | quote }}
{{- end }}
{{- if $v.metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "pontoon.agentMetadata" (list . (pick $v.metrics.serviceMonitor "labels")) }}
spec:
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ $v.metrics.serviceMonitor.interval | quote }}
      {{- include "pontoon.given" (list 6 (pick $v.metrics.serviceMonitor "relabelings" "metricRelabelings")) }}
{{- end }}
{{- end }}
