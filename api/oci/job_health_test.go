package oci

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta/healthtest"
)

func TestUnrecordedPullsAreAProblem(t *testing.T) {
	countPulls(t, func(t *testing.T, r *pullRig) {
		r.stop()
		job := healthtest.Start(t, r.handler.Run)
		defer job.Stop()
		job.After(time.Hour, "")
		r.noQuorum.Store(true)
		r.pull()
		job.After(10*time.Second, "no quorum")
		r.noQuorum.Store(false)
		job.After(5*time.Second, "")
		job.After(time.Hour, "")

		r.must(os.Remove(filepath.Dir(r.config.PullsMarker)))
		r.pull()
		job.After(10*time.Second, "marker")
		r.must(os.Mkdir(filepath.Dir(r.config.PullsMarker), 0o700))
		r.pull()
		job.After(5*time.Second, "")
	})
}
