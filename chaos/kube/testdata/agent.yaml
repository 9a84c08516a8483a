# The agents' values that the defaults leave out.
imagePullSecrets: [for-nodes]
metrics: {enabled: true, serviceMonitor: {enabled: true, labels: {release: prometheus}}}
configData:
  agents: {enroll: "robot:agent", minsize: 1MiB}
agent:
  namespace: kube-system
  createNamespace: false
  certsDir: /etc/cri/conf.d/hosts/
  ca: "-----BEGIN CERTIFICATE-----\r\nAA==\r\n-----END CERTIFICATE-----\r\n"
  cacheSize: 1.5Gi
  metricsPort: 6004
  labels: {rack: "7: a"}
  imagePullSecrets: [{name: for-agents}]
  maxUnavailable: 2
  nodeSelector: {a: "1"}
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: gpu, operator: Exists}]}]}
  tolerations: []
  priorityClassName: high
  podAnnotations: {a: "1"}
  podLabels: {a: "1", app.kubernetes.io/name: other}
  extraEnvVars: [{name: TZ, value: UTC}]
