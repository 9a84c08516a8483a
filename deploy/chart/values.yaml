# Value names follow the docker-registry chart where possible. See docs/admin/kubernetes.md.

# At least 3. 0 stops all nodes and keeps their data. Changing it does not restart existing pods.
replicaCount: 3

global:
  # Override image.registry, and add to imagePullSecrets.
  imageRegistry: ""
  imagePullSecrets: []
image:
  # Replaces the host in repository, for example with a mirror.
  registry: ""
  repository: ghcr.io/pontoon-registry/pontoon
  # Default: the chart's appVersion. A digest (sha256:...) overrides the tag.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
# Added to all objects and pods, but not to the pods' volume claims.
commonLabels: {}
commonAnnotations: {}

# Layer storage: s3, azure, gcs, or filesystem for a volume that all pods share. An S3 service without conditional writes
# also needs configData.storage.marker: see "Marker location" in docs/admin/kubernetes.md.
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
azure:
  accountName: ""
  container: ""
  rootdirectory: ""
  # For other clouds and private endpoints.
  realm: ""
  serviceURL: ""
  # Not needed with secrets.azure.accountKey. type is client_secret, managed_identity, workload_identity or default_credentials.
  credentials: {type: "", clientId: "", tenantId: ""}
gcs:
  bucket: ""
  rootdirectory: ""
  endpoint: ""
# The shared volume for storage: filesystem. It is kept on uninstall.
persistence:
  enabled: true
  accessMode: ReadWriteMany
  size: 100Gi
  # Empty: the default storage class. "-": no storage class.
  storageClass: ""
  existingClaim: ""
  annotations: {}
# Each pod's volume for metadata and the Raft log. Kubernetes does not allow changing these values later.
state:
  size: 10Gi
  storageClass: ""
  annotations: {}
# whenScaled and whenDeleted: Retain (the default) or Delete, for the state volumes. replicaCount 0 and startOnly keep the volumes.
# Warning: with whenScaled: Delete, `kubectl scale --replicas 0` deletes all of them.
persistentVolumeClaimRetentionPolicy: {}

# A second bucket with a copy of the layers and backups. It is not related to replicaCount. See docs/admin/replica.md.
replica:
  s3:
    # Empty: no replica.
    bucket: ""
    region: ""
    regionEndpoint: ""
    rootdirectory: ""
    forcepathstyle: false
    encrypt: false
    secure: true
    skipverify: false
  # Or one of these, with the same values as azure and gcs above.
  azure: {}
  gcs: {}
# Runs the release as a read-only standby site. Set storage to the replica of the primary site, and secrets to that site's cluster
# secret and users. See docs/admin/standby.md.
standby:
  enabled: false

# Generated secrets are created once and never changed. With Argo CD or `helm template`, a Job creates them.
secrets:
  # Cluster secrets, one per line. Default: generated on install and kept on upgrade.
  haSharedSecret: ""
  # Or the name of your own Secret with the key haSharedSecret.
  haSharedSecretRef: ""
  # Output of `htpasswd -Bn USER`. Default: the user admin, with a password generated on install and kept on upgrade.
  htpasswd: ""
  # Or the name of your own Secret with the key htpasswd.
  htpasswdRef: ""
  # Other key names in those two Secrets, for example {haSharedSecret: secret, htpasswd: auth}.
  keys: {}
  # Without keys, nodes use the pod's AWS identity: see serviceAccount.annotations.
  s3:
    accessKey: ""
    secretKey: ""
    # Or the name of your own Secret with the keys s3AccessKey and s3SecretKey.
    secretRef: ""
    # Other key names in that Secret, for example {s3AccessKey: AWS_ACCESS_KEY_ID, s3SecretKey: AWS_SECRET_ACCESS_KEY}.
    keys: {}
  # With neither value, nodes use the identity in azure.credentials.
  azure:
    accountKey: ""
    # For azure.credentials.type client_secret.
    clientSecret: ""
    # Or the name of your own Secret with the key azureAccountKey or azureClientSecret. keys renames it, as for s3.
    secretRef: ""
    keys: {}
  # Without a key, nodes use the pod's workload identity.
  gcs:
    # The content of a service account's JSON key file. Use --set-file.
    serviceAccountKey: ""
    # Or the name of your own Secret with the key gcsServiceAccountKey.
    secretRef: ""
    keys: {}
  # The same for the replica, with the values of its driver. The credentials of the primary bucket are not used for the replica.
  replica:
    accessKey: ""
    secretKey: ""
    secretRef: ""
    keys: {}

# Lets pods pull with their service account tokens. Each kubelet also needs the provider: see docs/admin/auth/kubelet.md.
credentialProvider:
  # The registry's host as written in image names, with the port if they have one. Empty: disabled.
  audience: ""
  # The issuer in `kubectl get --raw /.well-known/openid-configuration`. Default: https://kubernetes.default.svc.CLUSTERDOMAIN.
  issuer: ""
  # The name of the issuer in auth.oidc and in trust mappings. Sites with the same name share the mappings.
  name: kubernetes

# Peer-to-peer distribution: an agent on each machine shares large layers with the other machines. It needs containerd.
# See docs/admin/peer-to-peer-kubernetes.md.
agent:
  # Adds the DaemonSet, configures containerd, and restarts the registry's pods one at a time. Turning it off restores the machines.
  enabled: false
  # The registry's host as written in image names, with the port if they have one. Default: the only host that other values name.
  registry: ""
  # Default: the release's namespace with the suffix -agent. It must allow the Pod Security level privileged.
  namespace: ""
  # Creates that namespace, and deletes it with the agents. Set false for an existing namespace.
  createNamespace: true
  # containerd's config_path, which should be one folder: since containerd 2.1, the kubelet's pulls ignore a list.
  certsDir: /etc/containerd/certs.d
  # The registry's CA in PEM, if it is neither public nor in the machines' certsDir or /etc/ssl/certs. Use --set-file.
  ca: ""
  # The cache is on the kubelet's disk, and counts towards disk pressure.
  cacheSize: 10GiB
  # Ports on each machine: for containerd on loopback, for other agents, and for probes and metrics.
  localPort: 5002
  peerPort: 5003
  metricsPort: 5004
  # Labels for selecting agents, in addition to those of the Node.
  labels: {}
  logLevel: info
  # Pull secrets in the agents' namespace. Default: copies of the registry's imagePullSecrets.
  imagePullSecrets: null
  maxUnavailable: 10%
  nodeSelector: {}
  affinity: {}
  tolerations:
    - operator: Exists
  # The kubelet does not evict pods of the system classes, so it could not reclaim their cache.
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnvVars: []
  resources:
    requests:
      cpu: 50m
      memory: 128Mi
    limits:
      memory: 512Mi

# Vulnerability scanning. Trivy runs in the leader's container, within resources.limits. See docs/admin/install-trivy.md.
trivy:
  enabled: false
  # It needs cp, and a static /usr/local/bin/trivy. No pod starts without this image, so do not store it in this registry.
  image:
    repository: ghcr.io/aquasecurity/trivy
    tag: "0.70.0"
    digest: ""
  # Mirrors of the databases, such as mirror.example.com/trivy-db:2. Default: Trivy downloads them from the internet.
  dbRepository: ""
  javaDBRepository: ""
  # The name of a Secret with the keys username and password, for the mirrors.
  secretRef: ""
  # More settings of this entry of scan.scanners, such as databaseage. These defaults leave memory for the node.
  settings:
    concurrency: 1
    memory: 512MiB
    env:
      GOMEMLIMIT: 400MiB
  # The source of each pod's own volume for Trivy and its databases, such as ephemeral. Default: emptyDir.
  volume: {}

# A Secret with tls.crt and tls.key. Default: the cluster issues a certificate.
tlsSecretName: ""

# Settings as in config.yml; see `pontoon config keys`. They override the chart's settings. A change restarts the pods one at a time.
configData:
  # console: {enabled: true}  # the web console, at /ui/
  log:
    formatter: json

# Projects, members, robots, policies and other objects, in the format of `pontoon apply`: a map, or text from --set-file.
# A Job applies them after each install, upgrade and rollback. A change restarts no pod.
objects: {}
objectsJob:
  # The source that manages the objects.
  source: helm
  # Deletes the objects that you remove from the values. If objects is empty, no Job runs and nothing is deleted.
  prune: true
  # Also manages existing objects that were created by hand or by another source.
  takeOver: false
  # Sources of a projected volume, such as {secret: {name: credentials}}. Objects refer to their files as {file: secrets/KEY}.
  secretSources: []
  # For references of the form {env: NAME}.
  env: []
  envFrom: []
  # How long the Job may wait for the cluster and retry. Give Helm a longer --timeout.
  activeDeadlineSeconds: 840

service:
  type: ClusterIP
  port: 5000
  nodePort: 0
  clusterIP: ""
  loadBalancerIP: ""
  loadBalancerClass: ""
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

# A Gateway API route, as an alternative to an ingress.
httpRoute:
  enabled: false
  parentRefs: []
  hostnames: []
  # 0s disables the gateway's request timeout, which would abort large layers. Set null if the gateway does not support timeouts.
  timeouts:
    request: 0s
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
    relabelings: []
    metricRelabelings: []
  # Contents of alerts.yml and dashboard.json from deploy/prometheus. Use --set-file.
  rules: ""
  dashboard: ""

networkPolicy:
  enabled: true
  # Peers allowed to connect to the registry. Empty allows all, which kubelets and external clients need.
  from: []
  # Peers allowed to connect to the metrics port. Empty allows none.
  metricsFrom:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring

rollout:
  # How long a terminating pod waits for the other nodes to have a quorum without it.
  waitSeconds: 600
  # Time allowed for shutdown after that. Increase it if you increase http.draintimeout.
  stopSeconds: 160
# How long a new pod must be ready before the next pod is replaced.
minReadySeconds: 5
updateStrategy:
  type: RollingUpdate
podDisruptionBudget:
  # If minAvailable is set, it is used instead.
  maxUnavailable: 1

# hard: at most one pod per machine. soft: best effort, so one machine failure can cause quorum loss.
podAntiAffinity: hard
# A podAntiAffinity here replaces the chart's.
affinity: {}
# Default: spread across zones where possible.
topologySpreadConstraints: []
# The pod label that sets cluster.region, or "" for none. Kubernetes 1.35 and later copy the machine's zone and region labels to its pods.
regionLabel: topology.kubernetes.io/zone
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
dnsConfig: {}
hostAliases: []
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
  # Lets pods read the StatefulSet's replica count. Without it, nodes do not leave the cluster on scale-down.
  # Also creates the roles for credentialProvider, for agent, and for the Job that creates Secrets. Without it, that Job uses the pods' account.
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
# Sources of a projected volume, such as {configMap: {name: keys}}. Their files appear in /etc/pontoon.
extraConfigSources: []
initContainers: []
# More containers for the nodes' pods. extraContainers is an alias.
sidecars: []
extraContainers: []
# More objects for the release, as objects or strings. They are rendered as templates.
extraDeploy: []

# For recovery or restore, with replicaCount 0: runs pontoon once with these arguments on the volume of one pod.
offline:
  ordinal: 0
  args: []
# After recovery or restore: starts only the pod with this ordinal, so that no empty pod takes the machine with its volume.
startOnly: null
