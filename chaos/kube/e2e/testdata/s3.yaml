apiVersion: v1
kind: Service
metadata: {name: s3}
spec:
  selector: {app: s3}
  ports: [{port: 7070}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: s3}
spec:
  selector: {matchLabels: {app: s3}}
  strategy: {type: Recreate}
  template:
    metadata: {labels: {app: s3}}
    spec:
      nodeName: MACHINE
      containers:
        - name: s3
          image: IMAGE
          command: [versitygw, --access=my-key-id, --secret=my-key, --port=:7070, --keep-alive, --quiet, posix, /data]
          readinessProbe: {tcpSocket: {port: 7070}, periodSeconds: 2, timeoutSeconds: 10}
          resources: {requests: {cpu: 100m}}
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, emptyDir: {}}]
