package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestHungAddressSaveDoesNotBlockReads(t *testing.T) {
	d, err := openDirectory(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	// Opening a FIFO for writing blocks until it has a reader, so the save hangs.
	fifo := filepath.Join(d.path, "peers.json.tmp")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	saved := make(chan error, 1)
	go func() { saved <- d.saveAddresses(map[string]address{"p": {Node: "a:1"}}) }()
	defer func() {
		f, err := os.OpenFile(fifo, os.O_RDWR, 0o600)
		if err != nil {
			t.Error(err)
		}
		<-saved // a FIFO cannot be synced, so it fails
		if err := errors.Join(f.Close(), d.Close()); err != nil {
			t.Error(err)
		}
	}()
	answered := make(chan struct{})
	go func() {
		for range 50 {
			d.currentIdentity()
			d.address("p")
			<-time.After(time.Millisecond)
		}
		close(answered)
	}()
	select {
	case <-answered:
	case err := <-saved:
		saved <- err
		t.Fatalf("the save did not hang: %v", err)
	case <-time.After(time.Minute):
		t.Fatal("who waits for the disk")
	}
}

func TestAMemberWhoseLogIsGoneIsRefused(t *testing.T) {
	simulated(t, func(t testing.TB) {
		cfg := testConfig(t, nil)
		cfg.Listen, cfg.GossipListen, cfg.Secrets = "", "", nil
		n := start(t, cfg)
		awaitVoters(t, []*testNode{n})
		n.halt(t)
		// The votes and entries are lost, and only the identity remains.
		if err := errors.Join(os.RemoveAll(filepath.Join(dataOf(n), "raft")), os.RemoveAll(filepath.Join(dataOf(n), "state"))); err != nil {
			t.Fatal(err)
		}
		if _, err := tryStart(t, cfg); err == nil || !strings.Contains(err.Error(), "log was lost") {
			t.Errorf("got %v", err)
		}
	})
}
