package server

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
)

// testProcess returns a process on a fictitious host with the given environment.
func testProcess(env ...string) Process {
	return Process{
		Host: config.Host{Env: append([]string{"HOME=/home/ada"}, env...), EUID: 1000, Name: "laptop"},
		Exit: func(code int) { panic(fmt.Sprintf("the process ends with %d", code)) },
	}
}

// open builds a cluster member.
func open(ctx context.Context, c *config.Config, p Process, log *slog.Logger) (*registry, error) {
	r := newRegistry(c, p, log)
	if err := r.build(ctx, onMember); err != nil {
		return nil, err
	}
	return r, nil
}

// parseConfig parses a valid configuration. An empty body stands for no configuration file.
func parseConfig(t *testing.T, body string, env ...string) *config.Loaded {
	t.Helper()
	path := "p.yml"
	if body == "" {
		path = ""
	}
	c, err := config.Parse(path, []byte(body), testProcess(env...).Host)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (o *syncBuffer) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}

func (o *syncBuffer) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

// socketDir returns a temporary directory whose path is short enough for a Unix socket.
func socketDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "p")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// waitFor polls condition until it is true, and fails the test after a minute.
func waitFor(t *testing.T, description string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); !condition(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("not within a minute: %s", description)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openTestStores opens the configured stores until the test ends.
func openTestStores(t *testing.T, c *config.Config) *storage.Set {
	t.Helper()
	stores, err := storage.Open(t.Context(), c, storage.Options{Metrics: metrics.New(), Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { must(t, stores.Close()) })
	return stores
}
