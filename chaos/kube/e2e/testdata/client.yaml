# The tests run the registry client of client_test.go in this pod.
apiVersion: apps/v1
kind: Deployment
metadata: {name: client}
spec:
  selector: {matchLabels: {app: client}}
  strategy: {type: Recreate}
  template:
    metadata: {labels: {app: client}}
    spec:
      nodeName: MACHINE
      terminationGracePeriodSeconds: 1
      containers: [{name: client, image: IMAGE, resources: {requests: {cpu: 100m}}}]
