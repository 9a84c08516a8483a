# Values have the names of the docker-registry chart where it has them. KUBERNETES.md explains the tasks.

# 3 or more. 0 stops all nodes and keeps the cluster. A change restarts no pod.
replicaCount: 3

image:
  repository: ghcr.io/pontoon-registry/pontoon
  # Default: the appVersion of the chart. A digest, sha256:..., wins over the tag.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local

# Where layers are: s3, or filesystem for a volume that all pods share.
storage: s3
s3:
  bucket: ""
  region: ""
  regionEndpoint: ""
  rootdirectory: ""
  forcepathstyle: false
  encrypt: false
  secure: true
  skipverify: false
# The volume of storage: filesystem. It stays when the release is uninstalled.
persistence:
  enabled: true
  accessMode: ReadWriteMany
  size: 100Gi
  # Empty: the default class. "-": none.
  storageClass: ""
  existingClaim: ""
# The volume of each pod, with tags, manifests and Raft's log. Kubernetes does not let these change later.
state:
  size: 10Gi
  storageClass: ""

# With Argo CD or `helm template`, set haSharedSecretRef and htpasswdRef: there, each rendering makes new secrets.
secrets:
  # The cluster secret, one a line. Default: made at the install, and kept.
  haSharedSecret: ""
  # Or the name of your own Secret with the key haSharedSecret.
  haSharedSecretRef: ""
  # Lines of `htpasswd -Bn USER`. Default: the user admin, with a password that is made at the install, and kept.
  htpasswd: ""
  # Or the name of your own Secret with the key htpasswd.
  htpasswdRef: ""
  # Without keys the nodes use the pod's identity at AWS: see serviceAccount.annotations.
  s3:
    accessKey: ""
    secretKey: ""
    # Or the name of your own Secret with the keys s3AccessKey and s3SecretKey.
    secretRef: ""

# A Secret with tls.crt and tls.key. Default: the cluster issues a certificate.
tlsSecretName: ""

# Settings as in config.yml; `pontoon config keys` lists them. They go over those of the chart. A change rolls the pods.
configData:
  # console: {enabled: true}  # the web console, at /ui/
  log:
    formatter: json

service:
  type: ClusterIP
  port: 5000
  nodePort: 0
  clusterIP: ""
  loadBalancerIP: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""
  annotations: {}
  labels: {}

ingress:
  enabled: false
  className: ""
  path: /
  hosts: []
  tls: []
  annotations: {}
  labels: {}

metrics:
  # Opens a port with metrics, health details and profiles. It has no login: see networkPolicy.metricsFrom.
  enabled: false
  port: 5001
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  # The text of alerts.yml and dashboard.json of deploy/prometheus, by --set-file.
  rules: ""
  dashboard: ""

networkPolicy:
  enabled: true
  # Peers that reach the registry. Empty: everybody, as kubelets and outside clients need.
  from: []
  # Peers that reach the metrics. Empty: nobody.
  metricsFrom:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring

rollout:
  # How long a pod that is to stop waits until the others can do without it.
  waitSeconds: 600
  # How long it may take to stop after that. Raise it with http.draintimeout.
  stopSeconds: 160
# How long a new pod is ready before the next one is replaced.
minReadySeconds: 5
updateStrategy:
  type: RollingUpdate
podDisruptionBudget:
  # minAvailable, if set, takes the place of this.
  maxUnavailable: 1

# hard: no two pods on one machine. soft: where possible; a machine may then take the majority with it.
podAntiAffinity: hard
# A podAntiAffinity in here replaces that of the chart.
affinity: {}
# Default: over zones, where possible.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
resources:
  requests:
    cpu: 100m
    memory: 512Mi
  limits:
    memory: 1Gi

serviceAccount:
  create: true
  name: ""
  annotations: {}
rbac:
  # Lets pods read how many of them there should be. Without that right no node leaves when you scale down.
  create: true

securityContext:
  enabled: true
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
containerSecurityContext:
  enabled: true
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

extraEnvVars: []
extraVolumes: []
extraVolumeMounts: []
initContainers: []

# With replicaCount 0: runs pontoon once with these arguments on the volume of one pod, to recover or to restore.
offline:
  ordinal: 0
  args: []
