package server

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// forcedExitMessage is also searched for by the chaos tests: change it there too.
const forcedExitMessage = "the node did not shut down in time and is forced to exit"

// blockingLog blocks each write that contains text until released is closed.
type blockingLog struct {
	text     string
	released chan struct{}
}

func (s blockingLog) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(s.text)) {
		<-s.released
	}
	return len(p), nil
}

// A node that hangs during shutdown is forced to exit. It logs the goroutine stacks first, unless the log hangs too.
func TestWatchdogForcesExitWhenShutdownHangs(t *testing.T) {
	const drain = 30 * time.Second
	for name, test := range map[string]struct {
		drains, ends, logHangs bool
		after                  time.Duration // when it is forced to exit; 0 for never
	}{
		"hangs":              {drains: true, after: shutdownTimeout},
		"hangs, and its log": {drains: true, logHangs: true, after: shutdownTimeout + stackDumpTimeout},
		"hangs in the drain": {after: drain + shutdownTimeout},
		"ends in time":       {drains: true, ends: true},
		"drains late, ends":  {ends: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out bytes.Buffer
				var log io.Writer = &out
				released := make(chan struct{})
				defer close(released)
				if test.logHangs {
					log = blockingLog{"", released}
				}
				began, code, after := time.Now(), -1, time.Duration(0)
				last := shutdownWatchdog{slog.New(slog.NewTextHandler(log, nil)), func(c int) { code, after = c, time.Since(began) }, drain, shutdownTimeout}
				serving, stop := context.WithCancel(t.Context())
				drained, stopped := make(chan struct{}), make(chan struct{})
				var watch sync.WaitGroup
				watch.Go(func() { last.watch(serving, drained, stopped) })
				time.Sleep(time.Hour) // the node is serving
				if began = time.Now(); code != -1 {
					t.Fatal("it was cut off while it served")
				}
				stop()
				if test.drains {
					close(drained)
				}
				time.Sleep(shutdownTimeout - time.Second)
				if test.ends {
					close(stopped)
				}
				watch.Wait()
				if (test.after > 0) != (code == exitFailure) || after != test.after {
					t.Errorf("ended with code %d after %v, want %v", code, after, test.after)
				}
				reported := strings.Contains(out.String(), forcedExitMessage) && strings.Contains(out.String(), "goroutine ")
				if reported == (test.ends || test.logHangs) {
					t.Errorf("stacks in the log: %v; the log says %q", reported, out.String())
				}
			})
		})
	}
}

// The watchdog covers the whole shutdown, from the first log line of the drain to the last line.
func TestWatchdogCoversWholeShutdown(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	for line, drain := range map[string]time.Duration{"draining": 100 * time.Millisecond, "stopped": time.Hour} {
		t.Run(line, func(t *testing.T) {
			dir := socketDir(t)
			released, ended := make(chan struct{}), make(chan int, 1)
			p := testProcess()
			p.Exit = func(code int) { ended <- code; close(released) }
			c, err := config.Parse("p.yml", fmt.Appendf(nil, `version: 0.1
http: {addr: "127.0.0.1:0", debug: {addr: none}, drain: {delay: 0s}}
cluster: {datadir: %s/data}
`, dir), p.Host)
			if err != nil {
				t.Fatal(err)
			}
			log := slog.New(slog.NewTextHandler(blockingLog{"msg=" + line, released}, nil))
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			r, err := open(ctx, c.Config, p, log)
			if err != nil {
				t.Fatal(err)
			}
			r.shutdown.watchdog.drainTimeout, r.shutdown.watchdog.stopTimeout = drain, 100*time.Millisecond
			r.listener.onReady = func(string) { stop() }
			if err := r.run(ctx); err != nil {
				t.Error(err)
			}
			select {
			case code := <-ended:
				if code != exitFailure {
					t.Errorf("ended with %d, want %d", code, exitFailure)
				}
			default:
				t.Error("nothing ended it")
			}
		})
	}
}
