// Package promtest runs a real Prometheus with the shipped alert rules, shortened to seconds, and waits for alerts to fire
// and clear.
package promtest
