package harness

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// silentTB is a testing.TB that ignores errors.
type silentTB struct{ testing.TB }

func (silentTB) Error(...any) {}

func (silentTB) Errorf(string, ...any) {}

// TestProcessExitIsClassified checks which exits count as bad, also for a process that may exit by itself.
func TestProcessExitIsClassified(t *testing.T) {
	const up = "echo up; while :; do sleep 0.02; done" // the output shows that the traps are set
	asked := func(p *Process) { _ = p.Terminate(time.Minute) }
	for name, c := range map[string]struct {
		script string
		frail  bool
		end    func(*Process)
		wrong  string
	}{
		"by itself":                    {script: "exit 0", wrong: "ended by itself"},
		"by itself, as it may":         {script: "exit 70", frail: true},
		"by a panic":                   {script: "exit 2", frail: true, wrong: "ended with exit status 2"},
		"by a signal that nobody sent": {script: "kill -SEGV $$", frail: true, wrong: "ended with signal: segmentation fault"},
		"killed":                       {script: up, end: (*Process).Kill},
		"asked":                        {script: "trap 'exit 0' TERM; " + up, end: asked},
		"asked, and deaf to it":        {script: up, end: asked},
		"asked, by a panic":            {script: "trap 'exit 2' TERM; " + up, end: asked, wrong: "ended with exit status 2"},
		"asked, and does not": {script: "trap '' TERM; " + up, end: func(p *Process) { _ = p.Terminate(10 * time.Millisecond) },
			wrong: "did not end within 10ms of terminated"},
		"not, though it should": {script: up, frail: true, end: func(p *Process) { _ = p.WaitExit(time.Millisecond); p.Kill() }, wrong: "is still running after 1ms"},
	} {
		t.Run(name, func(t *testing.T) {
			p := Launch(silentTB{t}, c.frail, t.TempDir(), "script", nil, "sh", "-c", c.script)
			if c.end != nil {
				Eventually(t, 10*time.Second, "the script to be up", func() error {
					if Tail(p.Log.Name(), 1) == "" {
						return errors.New("it is not")
					}
					return nil
				})
				c.end(p)
			}
			<-p.Done
			if got := p.BadExit(); (c.wrong == "") != (got == "") || !strings.Contains(got, c.wrong) {
				t.Errorf("got the report %q, want %q", got, c.wrong)
			}
		})
	}
}

// TestFrailNodeMayExitUntilRecovered checks that a node may exit until it is ready again, but not later. A full disk
// can end a node before space is freed.
func TestFrailNodeMayExitUntilRecovered(t *testing.T) {
	dir := t.TempDir()
	program, end := filepath.Join(dir, "frail"), filepath.Join(dir, "end")
	// The script is run as "frail serve CONFIG", and exits with an error once the file CONFIG exists.
	if err := os.WriteFile(program, []byte("#!/bin/sh\nwhile [ ! -e \"$2\" ]; do sleep 0.02; done\nexit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	n := &Node{T: t, Name: "node", LogDir: dir, Binary: program, ConfigFile: end}
	n.StartAllowingExit()
	if err := n.Supervise(t.Context(), time.Minute, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(end, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	<-n.Proc.Done
	if text := n.Proc.BadExit(); text != "" {
		t.Fatalf("an allowed exit was reported: %s", text)
	}

	if err := os.Remove(end); err != nil {
		t.Fatal(err)
	}
	debug := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer debug.Close()
	n.DebugAddr = strings.TrimPrefix(debug.URL, "http://")
	if err := n.SuperviseUntilReady(t.Context(), time.Minute); err != nil {
		t.Fatal(err)
	}
	n.Proc.mu.Lock()
	defer n.Proc.mu.Unlock()
	if n.Proc.Exited() || n.Proc.mayExit {
		t.Error("the node exited, or is still allowed to exit although it is ready")
	}
}
