apiVersion: v2
name: pontoon
description: A container registry of equal nodes that agree through Raft
type: application
version: 0.1.0
# The default tag of the image. `helm package --app-version` puts that of a release here.
appVersion: latest
home: https://github.com/pontoon-registry/pontoon
keywords: [registry, oci, docker]
