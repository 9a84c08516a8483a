package scrub

import (
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestTheScrubReportsOnlyItsFailures(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		var jobs health.Registry
		var group sync.WaitGroup
		group.Go(func() { _ = jobs.Run(t.Context(), "scrub", true, New(f.cfg).Run) })
		t.Cleanup(group.Wait)
		expect := func(when string, problems int) {
			t.Helper()
			time.Sleep(time.Minute)
			if s := jobs.Status(t.Context())[0]; len(s.Problems) != problems {
				t.Errorf("%s: got %v, want %d problems", when, s.Problems, problems)
			}
		}
		l := f.push("layer")
		expect("off", 0)
		f.primary.down.Store(true)
		f.request(&metav1.RequestScrub{})
		expect("store down", 1)
		f.primary.down.Store(false)
		expect("store back", 0)
		f.primary.unreadable.Store(l.key, true)
		f.scrub()
		expect("unreadable layer", 1)
		f.primary.unreadable.Clear()
		f.scrub()
		expect("readable again", 0)
	})
}
