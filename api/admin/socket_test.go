package admin

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestSocketHasMode0600(t *testing.T) {
	f := newFixture(t)
	info, err := os.Stat(f.path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v, expected mode 0600", info, err)
	}
}

func TestSocketInUseIsNotReplaced(t *testing.T) {
	f := newFixture(t)
	_, err := Listen(t.Context(), f.path, slog.New(slog.DiscardHandler))
	if err == nil || !strings.Contains(err.Error(), "another pontoon process is listening on it") {
		t.Errorf("got %v", err)
	}
	if _, err := f.status.GetStatus(t.Context(), nil); err != nil && connect.CodeOf(err) == connect.CodeUnavailable {
		t.Errorf("the first socket is gone: %v", err)
	}
}

func TestTheSocketOfADeadProcessIsReplaced(t *testing.T) {
	path := filepath.Join(shortDir(t), "s")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false) // like a killed process
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := Listen(t.Context(), path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := again.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Lstat(path); !os.IsNotExist(err) {
		t.Errorf("after Close: got %v, expected no socket", err)
	}
}

func TestListenDoesNotReplaceARegularFile(t *testing.T) {
	path := filepath.Join(shortDir(t), "s")
	if err := os.WriteFile(path, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(t.Context(), path, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "a file exists at that path") {
		t.Errorf("got %v", err)
	}
	if body, err := os.ReadFile(path); err != nil || string(body) != "precious" {
		t.Errorf("got %q, %v", body, err)
	}
}

func TestListenRejectsALongPath(t *testing.T) {
	_, err := Listen(t.Context(), "/"+strings.Repeat("x", maxSocketPath), slog.New(slog.DiscardHandler))
	if err == nil || !strings.Contains(err.Error(), "expected at most 103") {
		t.Errorf("got %v", err)
	}
}

func TestSocketAllowsOnlyRootAndTheNodesUser(t *testing.T) {
	for uid, in := range map[int]bool{0: true, 1000: true, 1001: false, 65534: false} {
		if err := checkUID(uid, 1000); (err == nil) != in {
			t.Errorf("user %d at a node of user 1000: got %v", uid, err)
		}
	}
	if checkUID(1000, 0) == nil {
		t.Error("a user is let in to root's node")
	}
}

func TestOnlyUnixConnectionsHaveAnIdentity(t *testing.T) {
	a, b := net.Pipe()
	defer func() { _, _ = a.Close(), b.Close() }()
	_ = a.SetDeadline(time.Now().Add(time.Second))
	if _, err := identifyPeer(a); err == nil {
		t.Error("a pipe has an identity")
	}
	if _, ok := identityOf(ConnContext(t.Context(), a)); ok {
		t.Error("a context without the socket has an identity")
	}
}

func TestEveryKindHasACode(t *testing.T) {
	for k := range metav1.Kind_name {
		if code := codeOfKind(metav1.Kind(k)); code == connect.CodeInternal &&
			metav1.Kind(k) != metav1.Kind_KIND_INTERNAL && metav1.Kind(k) != metav1.Kind_KIND_UNSPECIFIED {
			t.Errorf("%s has no code", metav1.Kind(k))
		}
	}
}

// TestDeletedSocketIsRecreated simulates a cleaner of temporary files, which would otherwise make the node unreachable.
func TestDeletedSocketIsRecreated(t *testing.T) {
	path := filepath.Join(shortDir(t), "s")
	l, err := Listen(t.Context(), path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	accepted := make(chan error)
	go func() {
		for {
			c, err := l.Accept()
			if err == nil {
				err = c.Close()
			}
			accepted <- err
			if err != nil {
				return
			}
		}
	}()
	dial := func(when string) {
		t.Helper()
		c, err := net.Dial("unix", path)
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		defer c.Close()
		if err := <-accepted; err != nil {
			t.Fatalf("%s: %v", when, err)
		}
	}
	dial("at first")
	for range 2 {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		l.(*socketListener).recreateIfDeleted(t.Context())
		dial("after it was deleted")
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v, expected mode 0600", info, err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-accepted; err == nil {
		t.Error("it accepts after Close")
	}
	l.(*socketListener).recreateIfDeleted(t.Context())
	if _, err := os.Lstat(path); !os.IsNotExist(err) {
		t.Errorf("after Close it is there again: %v", err)
	}
}
