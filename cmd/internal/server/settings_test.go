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

func TestAChangedPasswordIsRecordedForStandbysWithinATerm(t *testing.T) {
	path := filepath.Join(t.TempDir(), "htpasswd")
	write := func(t *testing.T, line string) {
		if err := os.WriteFile(path, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(t, "ben:$2b$04$hH733wmbOkoQDkgU7P41M.O6o/zC.ouNb15MRK9c3bq2GoqSUyVay")
	simulatePreparedNode(t, func(*registry) {}, func(t *testing.T, r *registry) {
		before := r.htpasswdDigest()
		write(t, "ben:$2y$04$OKHKdO774ik5PwUtu6.HiekQ9APzurfw2i757ZSqWjjTB9Fj9UeQy\n")
		time.Sleep(3 * settingsInterval)
		after := r.htpasswdDigest()
		system, err := r.node.System()
		recorded := fmt.Sprint(system.GetSettings().GetSecurity())
		if err != nil || after == before || !strings.Contains(recorded, after) {
			t.Errorf("the digest changed from %s to %s, and the record is %s (%v)", before, after, recorded, err)
		}
	}, "REGISTRY_AUTH_HTPASSWD_PATH="+path)
}
