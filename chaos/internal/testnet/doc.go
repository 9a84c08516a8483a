// Package testnet simulates networks and hosts with Linux namespaces. It requires root and CAP_NET_ADMIN; see [Supported].
// The names of its namespaces and links, and the subnets that the machine can reach, do not collide between concurrent test
// binaries.
package testnet
