package cluster

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// TestFatalStateErrorExitsWithOneLine verifies that the process logs one line and exits with the code for the cause. Each case
// runs in a subprocess. The node is opened but not run, so Pebble encounters the fault before any watcher does.
func TestFatalStateErrorExitsWithOneLine(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	const child, buffer = "PONTOON_TEST_FATAL", 1 << 20
	remove := func(cfg Config) error { return os.RemoveAll(cfg.DataDir) }
	for name, c := range map[string]struct {
		alone  bool
		memory *kv.Memory
		harm   func(Config) error
		code   int
		want   string
	}{
		"taken":                    {harm: remove, code: 71, want: ErrTaken.Error()},
		"taken from the only node": {alone: true, harm: remove, code: 4, want: ErrOnly.Error()},
		"a file in its place": {code: 71, want: ErrTaken.Error(), harm: func(cfg Config) error {
			if err := os.Rename(cfg.DataDir, filepath.Join(t.TempDir(), "moved")); err != nil {
				return err
			}
			return os.WriteFile(cfg.DataDir, nil, 0o600)
		}},
		"full": {memory: kv.NewMemory(), harm: func(cfg Config) error { cfg.stateMemory.Fill(); return nil }, code: 1, want: "no space left"},
	} {
		t.Run(name, func(t *testing.T) {
			if os.Getenv(child) == "" {
				cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
				cmd.Env = append(os.Environ(), child+"=1", "TMPDIR="+t.TempDir(), "GOTMPDIR=")
				out, err := cmd.CombinedOutput()
				if output := string(out); cmd.ProcessState.ExitCode() != c.code || strings.Count(output, "\n") != 1 ||
					!strings.Contains(output, c.want) || strings.Contains(output, ".go:") {
					t.Fatalf("%v, want code %d and one line with %q:\n%.600s", err, c.code, c.want, output)
				}
				return
			}
			cfg := testConfig(t, nil)
			if c.alone {
				simulated(t, func(b testing.TB) {
					n := startStandalone(b)
					n.halt(b)
					if err := os.CopyFS(cfg.DataDir, os.DirFS(dataOf(n))); err != nil {
						b.Fatal(err)
					}
				})
			}
			cfg.Listen, cfg.GossipListen, cfg.Secrets = "", "", nil
			cfg.stateMemory, cfg.Share.WriteBuffer = c.memory, buffer
			cfg.Log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
			n, err := Open(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			if err := c.harm(cfg); err != nil {
				t.Fatal(err)
			}
			t.Fatalf("the process goes on: %v", n.stores.Now().Set([]byte("fills the log"), make([]byte, buffer)))
		})
	}
}
