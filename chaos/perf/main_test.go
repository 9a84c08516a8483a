// Package perf holds the benchmarks that run real nodes (make bench). TestCompareWithOtherRegistries puts the loads of
// package bench on three nodes and on the servers that the PEER_* variables name; compare_test.go lists the loads.
// -perf.only selects loads and tests, and -perf.scale=0.02 runs the loads in a tiny form.
package perf

import (
	"fmt"
	"net/http"
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestMain prints the comparison after all tests. It is also the entry point of the file server that the comparison starts.
func TestMain(m *testing.M) {
	if addr := os.Getenv(fileServerEnv); addr != "" {
		fmt.Fprintln(os.Stderr, http.ListenAndServe(addr, http.FileServer(http.Dir("."))))
		os.Exit(1)
	}
	code := harness.Main(m)
	if len(compared.Results) > 0 {
		fmt.Print("\n", compared.Markdown())
	}
	os.Exit(code)
}
