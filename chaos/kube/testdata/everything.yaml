# Every branch that the defaults leave out, with texts that YAML would take for something else.
replicaCount: 5
nameOverride: "on"
image: {digest: "sha256:0000000000000000000000000000000000000000000000000000000000000000"}
imagePullSecrets: [{name: pull}]
s3: {bucket: "123", region: "no", regionEndpoint: "127.0.0.1:9000", rootdirectory: "a: #b", forcepathstyle: true, encrypt: true, secure: false}
replica: {s3: {bucket: "456", region: "on", regionEndpoint: "127.0.0.1:9001", secure: false}}
standby: {enabled: true}
state: {storageClass: "-", annotations: {a: "1"}}
secrets:
  haSharedSecret: "{{ a secret }}: \"of\" #some length\n---and a second line\n"
  htpasswd: "ann:$2y$05$x\n"
  s3: {accessKey: "007", secretKey: "$(a)'\"b"}
  replica: {accessKey: "008", secretKey: "$(c)'\"d"}
tlsSecretName: "1"
configData:
  http:
    tls: {clientcas: [/ca/ca.crt]}
  cluster:
    log: {size: 268435456}
service:
  type: LoadBalancer
  port: 443
  loadBalancerClass: example.com/lb
  nodePort: 30500
  loadBalancerIP: 192.0.2.10
  loadBalancerSourceRanges: [192.0.2.0/24]
  externalTrafficPolicy: Local
  annotations: {a: "true"}
  labels: {a: "1"}
ingress:
  enabled: true
  className: haproxy
  hosts: ["*.example.com"]
  tls: [{secretName: tls, hosts: ["*.example.com"]}]
  annotations: {a: "x\ny"}
  labels: {a: "1"}
metrics:
  enabled: true
  port: 9090
  serviceMonitor:
    enabled: true
    labels: {release: prometheus}
    relabelings: [{targetLabel: site, replacement: a}]
    metricRelabelings: [{action: labeldrop, regex: pod}]
networkPolicy: {from: [{ipBlock: {cidr: 192.0.2.0/24}}]}
podDisruptionBudget: {minAvailable: 4}
podAntiAffinity: soft
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: ssd, operator: Exists}]}]}
topologySpreadConstraints: [{maxSkew: 1, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]
nodeSelector: {a: "1"}
tolerations: [{operator: Exists}]
priorityClassName: high
podAnnotations: {a: "1"}
podLabels: {a: "1", app.kubernetes.io/name: other}
serviceAccount: {name: "1", annotations: {a: "1"}}
securityContext: {enabled: false}
extraEnvVars: [{name: TZ, value: UTC}]
extraVolumes: [{name: ca, configMap: {name: ca}}]
extraVolumeMounts: [{name: ca, mountPath: /ca}]
initContainers: [{name: first, image: first}]
sidecars: [{name: second, image: second}]
extraContainers: [{name: third, image: third}]
global: {imageRegistry: "mirror.example.com:5000/ghcr", imagePullSecrets: [global]}
commonLabels: {team: "7", app.kubernetes.io/name: other}
commonAnnotations: {owner: "yes"}
dnsConfig: {options: [{name: ndots, value: "2"}]}
hostAliases: [{ip: 192.0.2.1, hostnames: [s3.example.com]}]
persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Delete}
credentialProvider: {audience: "registry.example.com:30500"}
httpRoute: {enabled: true, parentRefs: [{name: public}], hostnames: [registry.example.com]}
extraConfigSources: [{configMap: {name: keys}}]
extraDeploy:
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: "{{ .Release.Name }}-object", namespace: pontoon}}
  - "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {{ .Release.Name }}-text\n  namespace: pontoon"
