// Package kube tests the Helm chart, the plain manifests and the Compose file. It is a separate module, which keeps the
// Kubernetes libraries out of Pontoon's dependencies. Run it with `make kube`.
//
// # Guarantees
//
//   - Everything that runs is derived from what Helm renders and compose-go loads: arguments, environment, files, users,
//     probes, hooks, names, permissions and the order of pods.
//   - Each container is a real process with its own root directory and network namespace.
//   - The containers run in namespaces without external network access.
//
// # Non-guarantees
//
// The tests do not use a real Kubernetes cluster. The StatefulSet controller, kubelet, DNS and API server are simulated
// according to their documentation. Scheduling, image pulls and resource limits are not simulated.
package kube
