package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	// binDir is the directory of prebuilt binaries, or "" if they are built on demand.
	binDir = takeEnv("PONTOON_TEST_BIN")
	// FirstRelease is the path of the binary of the oldest release, or "" if PONTOON_TEST_BIN is unset.
	FirstRelease = prebuilt("pontoon-first")
	// PreviousRelease is the path of the binary of the latest release, or "" if PONTOON_TEST_BIN is unset.
	PreviousRelease = prebuilt("pontoon-previous")
)

// Release is a released version of Pontoon.
type Release struct {
	Commit string // the short hash
	Tree   string // the directory with its source
	Binary string // the path of its binary
}

// EachRelease runs a subtest for the release with the commit since, and for each later release.
func EachRelease(t *testing.T, since string, test func(*testing.T, Release)) {
	t.Helper()
	if binDir == "" {
		t.Log("NOT RUN: it needs the released binaries in PONTOON_TEST_BIN, which make previous builds")
		return
	}
	list := exec.CommandContext(t.Context(), RepoPath(".ci/releases"))
	list.Stderr = t.Output()
	out, err := list.Output()
	Must(t, err)
	reached := false
	for line := range strings.Lines(string(out)) {
		commit, tree, _ := strings.Cut(strings.TrimSpace(line), " ")
		reached = reached || commit == since
		if reached {
			t.Run(commit, func(t *testing.T) {
				test(t, Release{Commit: commit, Tree: tree, Binary: prebuilt("pontoon-" + commit)})
			})
		}
	}
	if !reached {
		t.Fatalf("%s is not among the releases:\n%s", since, out)
	}
}

func prebuilt(name string) string {
	if binDir == "" {
		return ""
	}
	return RepoPath(filepath.Join(binDir, name))
}

// lazyBuild is a binary that is built at most once per test process.
type lazyBuild struct {
	tags string
	once sync.Once
	dir  string
	path string
	err  error
}

var plainBuild, faultsBuild = lazyBuild{}, lazyBuild{tags: "faults"}

// Binary returns the path of the binary under test.
func Binary(t testing.TB) string {
	t.Helper()
	return plainBuild.get(t, prebuilt("pontoon"))
}

// FaultsBinary returns the path of the binary that is built with the tag faults.
func FaultsBinary(t testing.TB) string {
	t.Helper()
	return faultsBuild.get(t, prebuilt("pontoon-faults"))
}

func (b *lazyBuild) get(t testing.TB, given string) string {
	t.Helper()
	if given != "" {
		return given
	}
	b.once.Do(func() {
		if b.dir, b.err = os.MkdirTemp("", "pontoon-chaos-"); b.err != nil {
			return
		}
		b.path = filepath.Join(b.dir, "pontoon")
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, "go", "build", "-tags", b.tags, "-o", b.path, "./cmd/pontoon")
		cmd.Dir = RepoPath(".")
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			b.err = fmt.Errorf("build pontoon: %w\n%s", err, out)
		}
	})
	if b.err != nil {
		t.Fatal(b.err)
	}
	return b.path
}
