// Package kube tests the Helm chart, the plain manifests and the Compose file. It is a module of its own, so that the libraries
// of Kubernetes stay out of Pontoon's. `make kube` runs it.
//
// It promises that what runs is read from what helm renders and compose-go loads: arguments, environment, files, users, probes,
// hooks, names, rights and the order of pods. Each container is a real process with a root and a network of its own. The tests
// run in namespaces that have no way out.
//
// It is not Kubernetes: the StatefulSet controller, the kubelet, DNS and the API server are acted by their documented rules.
// Nothing is scheduled, pulled or limited.
package kube
