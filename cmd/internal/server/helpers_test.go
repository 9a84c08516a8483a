package server

import (
	"bytes"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// desk is a process on a host for tests, with an environment.
func desk(env ...string) Process {
	return Process{
		Host: config.Host{Env: append([]string{"HOME=/home/ada"}, env...), EUID: 1000, Name: "laptop"},
		Exit: func(code int) { panic(fmt.Sprintf("the process ends with %d", code)) },
	}
}

// parsed is a configuration that is right; without a body it is that of no file.
func parsed(t *testing.T, body string, env ...string) *config.Loaded {
	t.Helper()
	path := "p.yml"
	if body == "" {
		path = ""
	}
	c, err := config.Parse(path, []byte(body), desk(env...).Host)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// output is a writer that tests read while it is written.
type output struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

// socketDir is a temporary directory with a path short enough for a socket.
func socketDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "p")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// eventuallyTrue waits for what is said to become true.
func eventuallyTrue(t *testing.T, what string, is func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); !is(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("not within a minute: %s", what)
		}
	}
}
