# Pontoon without Helm. First create the Secret: see "Without Helm" in docs/admin/kubernetes.md.
# Generated from the chart by `make manifests`. Edit a copy of this file.
---
# Source: pontoon/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "pontoon"
  namespace: "pontoon"
  labels:
    app.kubernetes.io/instance: pontoon
    app.kubernetes.io/name: pontoon
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "pontoon"
      app.kubernetes.io/instance: "pontoon"
  # Egress is unrestricted, because the addresses of the object store, DNS and the API server are not known here.
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 5000, protocol: TCP}
    - ports:
        - {port: 7946, protocol: TCP}
        - {port: 7946, protocol: UDP}
        - {port: 7947, protocol: TCP}
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: "pontoon"
              app.kubernetes.io/instance: "pontoon"
---
# Source: pontoon/templates/budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "pontoon"
  namespace: "pontoon"
  labels:
    app.kubernetes.io/instance: pontoon
    app.kubernetes.io/name: pontoon
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "pontoon"
      app.kubernetes.io/instance: "pontoon"
---
# Source: pontoon/templates/account.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "pontoon"
  namespace: "pontoon"
  labels:
    app.kubernetes.io/instance: pontoon
    app.kubernetes.io/name: pontoon
---
# Source: pontoon/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: "pontoon"
  namespace: "pontoon"
  labels:
    app.kubernetes.io/instance: pontoon
    app.kubernetes.io/name: pontoon
data:
  config.yml: |
    auth:
      htpasswd:
        path: /etc/pontoon/htpasswd
    cluster:
      datadir: /var/lib/pontoon
      expect: 3
      join:
      - pontoon-nodes.pontoon.svc.cluster.local
      secretfile: /etc/pontoon/secret
    http:
      addr: :5000
      tls:
        names:
        - pontoon.pontoon.svc.cluster.local
        - pontoon.pontoon.svc
        - pontoon.pontoon
        - pontoon
        - localhost
        - 127.0.0.1
    log:
      formatter: json
    storage:
      s3:
        bucket: my-layers
        region: us-east-1
        secure: true
    version: 0.1
---
# Source: pontoon/templates/account.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "pontoon"
  namespace: "pontoon"
  labels:
    app.kubernetes.io/instance: pontoon
    app.kubernetes.io/name: pontoon
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: ["pontoon"]
    verbs: [get]
---
# Source: pontoon/templates/account.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: "pontoon"
  namespace: "pontoon"
  labels:
    app.kubernetes.io/instance: pontoon
    app.kubernetes.io/name: pontoon
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: "pontoon"
subjects:
  - kind: ServiceAccount
    name: "pontoon"
    namespace: "pontoon"
---
# Source: pontoon/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: "pontoon"
  namespace: "pontoon"
  labels:
    app.kubernetes.io/instance: pontoon
    app.kubernetes.io/name: pontoon
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "pontoon"
    app.kubernetes.io/instance: "pontoon"
  ports:
    - name: https
      appProtocol: https
      port: 5000
      targetPort: registry
---
# Source: pontoon/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: "pontoon-nodes"
  namespace: "pontoon"
  labels:
    app.kubernetes.io/component: nodes
    app.kubernetes.io/instance: pontoon
    app.kubernetes.io/name: pontoon
spec:
  clusterIP: None
  # Nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "pontoon"
    app.kubernetes.io/instance: "pontoon"
  ports:
    - {name: gossip, port: 7946, targetPort: gossip, protocol: TCP}
    - {name: gossip-udp, port: 7946, targetPort: gossip-udp, protocol: UDP}
    - {name: nodes, port: 7947, targetPort: nodes, protocol: TCP}
---
# Source: pontoon/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "pontoon"
  namespace: "pontoon"
  labels:
    app.kubernetes.io/instance: pontoon
    app.kubernetes.io/name: pontoon
spec:
  replicas: 3
  serviceName: "pontoon-nodes"
  # No node is ready without a majority, so pods must not wait for each other to start.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/instance: pontoon
      app.kubernetes.io/name: pontoon
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: pontoon
        app.kubernetes.io/name: pontoon
      annotations:
        checksum/config: 2d5d546c1bc39358810c4f7c43ab1f1a5c3bdcaa339e2ebbb3c68d83a58e2820
    spec:
      terminationGracePeriodSeconds: 760
      containers:
        - name: pontoon
          image: "ghcr.io/pontoon-registry/pontoon:latest"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 100m
              memory: 512Mi
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            # The brackets are required for IPv6 and are accepted for IPv4.
            - name: REGISTRY_CLUSTER_ADVERTISE
              value: "[$(POD_IP)]:7947"
            - name: REGISTRY_CLUSTER_NODE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: REGISTRY_CLUSTER_REGION
              valueFrom:
                fieldRef:
                  fieldPath: "metadata.labels['topology.kubernetes.io/zone']"
            - name: REGISTRY_STORAGE_S3_ACCESSKEY_FILE
              value: /etc/pontoon/s3-access-key
            - name: REGISTRY_STORAGE_S3_SECRETKEY_FILE
              value: /etc/pontoon/s3-secret-key
          volumeMounts:
            - {name: state, mountPath: /var/lib/pontoon}
            # Mounted without subPath, so that running nodes see changed secrets.
            - {name: config, mountPath: /etc/pontoon, readOnly: true}
            # For `pontoon backup verify` and `inspect`.
            - {name: tmp, mountPath: /tmp}
          args: [serve, --rejoin]
          ports:
            - {name: registry, containerPort: 5000, protocol: TCP}
            - {name: gossip, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: nodes, containerPort: 7947, protocol: TCP}
          lifecycle:
            preStop:
              exec:
                command:
                  - /usr/bin/pontoon
                  - cluster
                  - prestop
                  - "pontoon"
                  - --wait=600s
                  # Avoids reading config.yml, which may already belong to the next release.
                  - --socket=/var/lib/pontoon/pontoon.sock
          # Not /startupz: a restart does not help a node that waits for its peers.
          startupProbe:
            httpGet: {path: /livez, port: registry, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /livez, port: registry, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: registry, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/instance: pontoon
                app.kubernetes.io/name: pontoon
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/instance: pontoon
              app.kubernetes.io/name: pontoon
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
      serviceAccountName: "pontoon"
      # For the Kubernetes API: the replica count, the keys of service account tokens, or the creation of Secrets.
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      volumes:
        - name: config
          projected:
            defaultMode: 288 # 0440
            sources:
              - configMap:
                  name: "pontoon"
              - secret:
                  name: "pontoon"
                  items: [{key: "haSharedSecret", path: secret}]
              - secret:
                  name: "pontoon"
                  items: [{key: "htpasswd", path: htpasswd}]
              - secret:
                  name: "pontoon"
                  items:
                    - {key: "s3AccessKey", path: s3-access-key}
                    - {key: "s3SecretKey", path: s3-secret-key}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: "10Gi"
