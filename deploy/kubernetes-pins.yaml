# Pins the images that this cluster's pods run; see docs/admin/trash.md. Replace registry.example.com with your registry, then:
#
#   pontoon robot create pins --role pinner --repositories '**' > secret
#   kubectl create namespace pontoon     # unless it exists
#   kubectl -n pontoon create secret docker-registry pontoon-pins --docker-server registry.example.com \
#     --docker-username pins --docker-password "$(cat secret)"
#   kubectl apply -f kubernetes-pins.yaml
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: pontoon-pins, namespace: pontoon}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: pontoon-pins}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: pontoon-pins}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: pontoon-pins}
subjects:
  - {kind: ServiceAccount, name: pontoon-pins, namespace: pontoon}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: pontoon-pins, namespace: pontoon}
spec:
  schedule: "*/10 * * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 600
  jobTemplate:
    spec:
      activeDeadlineSeconds: 1800
      backoffLimit: 2
      template:
        spec:
          serviceAccountName: pontoon-pins
          restartPolicy: Never
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: pin
              image: ghcr.io/pontoon-registry/pontoon:latest
              # Add --host for other host names of the registry, and --registry-ca for a mounted CA certificate.
              args: [pin, kubernetes, --registry=registry.example.com, --name=kubernetes, --for=7d]
              env:
                - {name: DOCKER_CONFIG, value: /login}
              volumeMounts:
                - {name: login, mountPath: /login, readOnly: true}
              resources:
                requests: {cpu: 50m, memory: 64Mi}
                limits: {memory: 256Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
          volumes:
            - name: login
              secret:
                secretName: pontoon-pins
                items: [{key: .dockerconfigjson, path: config.json}]
