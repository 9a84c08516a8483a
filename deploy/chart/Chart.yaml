apiVersion: v2
name: pontoon
description: A container registry of equal nodes that agree through Raft
type: application
version: 0.1.0
# The default image tag. `helm package --app-version` sets it for a release.
appVersion: latest
home: https://github.com/pontoon-registry/pontoon
keywords: [registry, oci, docker]
