# Lets the tests run commands on each machine.
apiVersion: v1
kind: Namespace
metadata: {name: e2e}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      hostPID: true
      terminationGracePeriodSeconds: 1
      containers:
        - name: agent
          image: IMAGE
          command: [sleep, "2147483647"]
          securityContext: {privileged: true, runAsUser: 0}
