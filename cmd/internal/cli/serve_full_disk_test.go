package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
)

// A node that waits for disk space still serves its admin socket, and every command explains why it is rejected. The tests in
// chaos use a real disk, and show that the wait ends.
func TestCommandsReportFullDiskWhileNodeWaits(t *testing.T) {
	dir := socketDir(t)
	c := parseConfig(t, "", "REGISTRY_CLUSTER_DATADIR="+dir, "REGISTRY_HTTP_ADDR=127.0.0.1:0", "REGISTRY_HTTP_DEBUG_ADDR=none")
	c.Cluster.MinFree, c.Cluster.Ballast = 1<<60, 0 // more than any disk has
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- server.Serve(ctx, server.Options{Config: c, Process: testProcess(), Log: io.Discard, OnReady: func(string) {}})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the wait ended with %v", err)
		}
	})
	verb := func(args ...string) (string, error) {
		var out, errs bytes.Buffer
		err := run(t.Context(), append(args, "--socket", filepath.Join(dir, config.SocketName)), stdio{strings.NewReader(""), &out, &errs})
		return out.String() + errs.String() + fmt.Sprint(err), err
	}
	var out string
	for deadline := time.Now().Add(time.Minute); !strings.Contains(out, "disk full: "+dir); out, _ = verb("status") {
		select {
		case err := <-done:
			done <- nil
			t.Fatalf("the node ended instead of waiting: %v", err)
		default:
		}
		if time.Now().After(deadline) {
			t.Fatalf("status says\n%s", out)
		}
	}
	if out, err := verb("cluster", "members"); err != nil {
		t.Errorf("members says %s", out)
	}
	for _, args := range []string{"cluster leave --yes", "cluster remove n2 --yes", "cluster transfer", "cluster finalize", "cluster trust", "repo list"} {
		out, err := verb(strings.Fields(args)...)
		if err == nil || exitCode(err) != exitUnavailable || !strings.Contains(out, "disk full: "+dir) {
			t.Errorf("%s ends with %d and says %s", args, exitCode(err), out)
		}
	}
}
