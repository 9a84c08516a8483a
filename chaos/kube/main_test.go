package kube

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "write the plain manifests anew")

// inside is the environment variable that marks the process running in the new namespaces.
const inside = "PONTOON_TEST_INSIDE"

// patience is the timeout for every wait. It is several times what a busy machine needs.
const patience = 4 * time.Minute

// TestMain re-executes the tests in new namespaces, so that no mount, network link or process outlives them.
func TestMain(m *testing.M) {
	if os.Getenv(inside) != "" {
		syscall.Umask(0o022)
		prepare := "mount -t proc proc /proc; mount -t tmpfs run /run; ip link set lo up"
		if out, err := exec.Command("sh", "-ec", prepare).CombinedOutput(); err != nil {
			fmt.Printf("%s: %v: %s", prepare, err, out)
			os.Exit(1)
		}
		os.Exit(m.Run())
	}
	const unshare = "--net --mount --pid --fork --kill-child"
	if exec.Command("unshare", append(strings.Fields(unshare), "--mount-proc", "true")...).Run() != nil {
		os.Exit(m.Run())
	}
	cmd := exec.Command("unshare", append(strings.Fields(unshare), os.Args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), inside+"=1"), os.Stdout, os.Stderr
	runtime.LockOSThread() // Pdeathsig is sent when this thread exits
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

// isolated reports whether the tests run in their own namespaces and can start containers.
func isolated(t *testing.T) bool {
	t.Helper()
	if os.Getenv(inside) == "" {
		t.Log("NOT RUN: no namespaces here (root and CAP_SYS_ADMIN): the files are only checked")
	}
	return os.Getenv(inside) != ""
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// need returns the path of a program that `make kube` builds or installs.
func need(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Fatalf("%v: run `make kube`", err)
	}
	return path
}

// run formats a command line, splits it at spaces and runs it.
func run(t *testing.T, format string, args ...any) {
	t.Helper()
	words := strings.Fields(fmt.Sprintf(format, args...))
	if out, err := exec.CommandContext(t.Context(), words[0], words[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v: %s", words, err, out)
	}
}

// write replaces a file atomically, as the kubelet does.
func write(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path+".new", []byte(text), mode))
	must(t, os.Rename(path+".new", path))
}

func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	tick := time.Tick(200 * time.Millisecond)
	for end := time.Now().Add(patience); ; <-tick {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("waited for %s: %v", what, err)
		}
	}
}

// unless returns a formatted error if holds is false.
func unless(holds bool, format string, args ...any) error {
	if holds {
		return nil
	}
	return fmt.Errorf(format, args...)
}
