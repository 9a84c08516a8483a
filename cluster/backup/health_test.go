package backup

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta/health"
)

func TestFailingBackupsAreReportedWithinAMinute(t *testing.T) {
	withFixture(t, Config{}, func(w *fixture) {
		w.emptied = true // The fixture's own checks have no key.
		first, _ := newKeys(t)
		second, _ := newKeys(t)
		both := second
		both.Identities = slices.Concat(second.Identities, first.Identities)
		expect := func(when string, archive blobs.Archive, failing bool, advice string) {
			w.cfg.Archive = RequireKey(archive)
			k, err := New(w.cfg)
			w.check(err)
			var jobs health.Registry
			var group sync.WaitGroup
			defer group.Wait()
			ctx, cancel := context.WithCancel(w.t.Context())
			defer cancel()
			group.Go(func() { _ = jobs.Run(ctx, "backup", true, k.Run) })
			time.Sleep(time.Minute)
			s := jobs.Status(ctx)[0]
			switch {
			case failing && (len(s.Problems) == 0 || s.Problems[0].Advice != advice):
				w.t.Errorf("%s: got %+v, want a problem with the advice %q", when, s, advice)
			case !failing && (len(s.Problems) > 0 || s.LastSuccess.IsZero() || !s.Due.After(time.Now())):
				w.t.Errorf("%s: got %+v, want a healthy job", when, s)
			}
		}
		expect("first key", first.Archive(w.store), false, "")
		expect("replaced key", second.Archive(w.store), true, keyAdvice)
		expect("both keys", both.Archive(w.store), false, "")
		expect("no response", hangingArchive{w.store}, true, "")
		expect("new location", second.Archive(mem.New(0).Archive()), false, "")
	})
}

type hangingArchive struct{ blobs.Archive }

func (hangingArchive) Get(ctx context.Context, _ string) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}
