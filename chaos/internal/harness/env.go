package harness

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Long reports whether LONG is set, which runs tests at full length: with all clients, more rounds and 1 GiB layers.
var Long = os.Getenv("LONG") != ""

// FullOrBrief returns brief if BRIEF is set, as it is in CI, and full otherwise.
func FullOrBrief[T any](full, brief T) T {
	if os.Getenv("BRIEF") != "" {
		return brief
	}
	return full
}

// takeEnv returns the value of an environment variable and unsets it, so that child processes do not inherit it.
func takeEnv(name string) string {
	value := os.Getenv(name)
	_ = os.Unsetenv(name) // never fails on Linux
	return value
}

// PeerProgram returns the third-party program that a PEER_* variable names, or "" if the variable is unset. A relative
// path is resolved from the module root.
func PeerProgram(variable string) string {
	program := os.Getenv(variable)
	if strings.Contains(program, "/") {
		return RepoPath(program)
	}
	return program
}

var (
	// PeerDistribution is the program of distribution 3, from PEER_DISTRIBUTION.
	PeerDistribution = PeerProgram("PEER_DISTRIBUTION")
	// PeerZot is the program of zot 2, from PEER_ZOT.
	PeerZot = PeerProgram("PEER_ZOT")
)

// moduleRoot returns the closest ancestor of the working directory that contains cmd/pontoon. Outside the
// module, where the benchmarks run their own binary as a file server, it returns ".".
var moduleRoot = sync.OnceValue(func() string {
	dir, err := os.Getwd()
	for ; err == nil && dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "pontoon")); err == nil {
			return dir
		}
	}
	return "."
})

// RepoPath returns the absolute path of a file that is named relative to the module root. It returns an absolute path
// unchanged.
func RepoPath(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(moduleRoot(), name)
}

// Main runs the tests of a package and returns the exit code. Every TestMain must call it: it starts the stall monitor and
// removes the binaries that were built.
func Main(m *testing.M) int {
	go Stalls.run() // runs until the process exits
	code := m.Run()
	for _, b := range []*lazyBuild{&plainBuild, &faultsBuild} {
		if b.dir != "" {
			os.RemoveAll(b.dir)
		}
	}
	return code
}
