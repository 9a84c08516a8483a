package memory

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// limitedBinary returns a program that runs a node in a new cgroup with a memory limit and without swap.
func limitedBinary(t *testing.T, limit int) string {
	t.Helper()
	own, err := os.ReadFile("/proc/self/cgroup")
	harness.Must(t, err)
	// In version 2, a cgroup that has processes cannot limit its children, so the new cgroup is below the root.
	parent, limitFile, swapFile := "/sys/fs/cgroup", "memory.max", "memory.swap.max"
	for line := range strings.Lines(string(own)) {
		if _, path, ok := strings.Cut(strings.TrimSpace(line), ":memory:"); ok {
			parent, limitFile, swapFile = "/sys/fs/cgroup/memory"+path, "memory.limit_in_bytes", "memory.swappiness"
		}
	}
	dir, err := os.MkdirTemp(parent, "pontoon-test-")
	if err != nil {
		t.Fatalf("the test needs root and the memory controller of cgroups: %v", err)
	}
	t.Cleanup(func() {
		harness.Eventually(t, time.Minute, "the cgroup to be empty", func() error { return os.Remove(dir) })
	})
	harness.Must(t, os.WriteFile(filepath.Join(dir, limitFile), []byte(strconv.Itoa(limit)), 0))
	harness.Must(t, os.WriteFile(filepath.Join(dir, swapFile), []byte("0"), 0))
	program := filepath.Join(t.TempDir(), "pontoon")
	script := fmt.Sprintf("#!/bin/sh -e\n[ \"$1\" != serve ] || echo $$ > %q/cgroup.procs\nexec %q \"$@\"\n", dir, harness.Binary(t))
	harness.Must(t, os.WriteFile(program, []byte(script), 0o755))
	return program
}
