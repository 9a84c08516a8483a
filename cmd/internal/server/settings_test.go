package server

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

func TestAChangeThatOutlastsARollingRestartIsAProblem(t *testing.T) {
	path := filepath.Join(t.TempDir(), "config.yml")
	write := func(t *testing.T, settings string) {
		if err := os.WriteFile(path, []byte("version: 0.1\n"+settings), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(t, "")
	first, err := config.Load(path, testProcess().Host)
	if err != nil {
		t.Fatal(err)
	}
	prepare := func(r *registry) { r.settings = config.NewReread(first, path, testProcess().Host) }
	simulatePreparedNode(t, prepare, func(t *testing.T, r *registry) {
		expectAfter := func(d time.Duration, want bool) {
			t.Helper()
			time.Sleep(d)
			status, err := r.Status(t.Context())
			problems := fmt.Sprint(words.JobProblems(status.GetJobs()))
			if err != nil || !status.GetNode().GetReady() || strings.Contains(problems, "not applied yet: scrub.interval") != want {
				t.Errorf("after %v: got %s, %v, want a problem: %v", d, problems, err, want)
			}
		}
		write(t, "scrub: {interval: 100h}\n")
		expectAfter(settingsGrace-settingsInterval, false)
		expectAfter(4*settingsInterval, true)
		write(t, "")
		expectAfter(2*settingsInterval, false)
	})
}
