// Package loadgen generates load for end-to-end tests and benchmarks. Its clients record which writes were acknowledged, so
// that a test can verify them after a fault, and how long requests took. A write counts as acknowledged only if the client
// itself received the response.
package loadgen
