// Package kube checks the Helm chart, the plain manifests and the Compose file without running them. It decodes them strictly
// with the types of Kubernetes and Docker Compose. Run it with `make kube`. Package e2e runs the same files.
//
// It is a separate module, which keeps the Kubernetes libraries out of Pontoon's dependencies.
package kube
