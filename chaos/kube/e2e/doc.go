// Package e2e runs the commands of the Kubernetes guides in deploy/docs/admin on a real Kubernetes cluster and a real Docker engine.
// Run it with `make e2e-kubernetes` and `make e2e-compose`. The script "cluster" in this folder starts both.
//
// The tests use only the cluster that E2E_KUBECONFIG names, and never the default kubeconfig. That cluster must be
// disposable: the tests delete the namespaces pontoon, pontoon-agent and shop, drain machines, and reconfigure containerd
// and a kubelet. It needs Kubernetes 1.34, three schedulable machines of this host's architecture with containerd, ctr and curl,
// a default storage class, and the image E2E_BUSYBOX (default: docker.io/library/busybox:1.37).
//
// Each test starts with a new installation and an empty bucket, so it can run alone and on a cluster that ran other tests.
// The tests do not clean up, so that a failure can be inspected.
package e2e
