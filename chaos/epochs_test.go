package chaos

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// epochRunner starts one epoch after another and checks those that have ended.
type epochRunner struct {
	workload *workload
	ended    chan *epoch // epochs whose last request has returned
	checked  chan *epoch // checked epochs, whose manifests may be deleted
	janitor  *workloadClient

	mu      sync.Mutex // guards current; clients enter under it, so none enters an epoch that has ended
	current *epoch
}

// enter returns the current epoch, which does not end until the client has left it.
func (y *epochRunner) enter() *epoch {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.current.using.Add(1)
	return y.current
}

// work runs one client's operations in a loop, each in the current epoch.
func (y *epochRunner) work(ctx context.Context, v *workloadClient, between time.Duration, what func(*workloadClient, context.Context, *epoch, int)) {
	for i := 0; ctx.Err() == nil; i++ {
		s := y.enter()
		what(v, ctx, s, i)
		s.using.Done()
		pause(ctx, between)
	}
}

// rotate starts one epoch after another until the run ends, and then ends the last.
func (y *epochRunner) rotate(ctx context.Context) {
	defer close(y.ended)
	for number := y.current.number + 1; ; number++ {
		next := newEpoch(number)
		ready := next.open(ctx, y.janitor)
		y.mu.Lock()
		last := y.current
		y.mu.Unlock()
		harness.Sleep(ctx, time.Until(last.began.Add(epochTime)))
		if ready {
			y.mu.Lock()
			y.current = next
			y.mu.Unlock()
		}
		last.using.Wait()
		y.ended <- last
		if ctx.Err() != nil {
			if ready {
				next.using.Wait()
				y.ended <- next
			} else {
				y.checked <- next // clean up what it wrote while opening
			}
			return
		}
	}
}

// checkEpochs checks the epochs that have ended, one at a time.
func (y *epochRunner) checkEpochs() {
	for s := range y.ended {
		repos := append(slices.Concat(s.registers, s.sets), s.lockRepo())
		ops := y.workload.history.Take(func(o *check.Operation) bool { return slices.Contains(repos, o.Repo) })
		others := y.workload.history.Take(func(o *check.Operation) bool { return slices.Contains(unmodeledRepos, o.Repo) }) // not covered by the models
		y.workload.linearize(s, ops)
		s.held = check.HeldBy(ops)
		y.workload.rules = check.JoinFindings(y.workload.rules, check.CheckInvariants(&check.Facts{Operations: append(ops, others...),
			Absences: y.workload.testbed.absences.since(y.workload.history.Began())}))
		y.checked <- s
	}
	close(y.checked)
}

// unmodeledRepos are the repository names under which the history records operations that no model checks.
var unmodeledRepos = []string{"anchors", "uploads", "images", "referrers", "calm", "sentinel", policyHistory}

// sweep deletes all manifests that were written in checked epochs, whether or not the write was acknowledged. It keeps a few
// epochs while the run lasts, so that there is data to lose; the deletion detects such a loss.
func (y *epochRunner) sweep(ctx context.Context) {
	var kept []*epoch
	for s := range y.checked {
		kept = append(kept, s)
		for len(kept) > epochsToKeep {
			y.remove(ctx, kept[0])
			kept = kept[1:]
		}
	}
	for _, s := range kept {
		y.remove(ctx, s)
	}
}

// remove retries each deletion until the manifest is certainly gone or ctx, which outlasts the run, is done. If a manifest's
// push was acknowledged and no other client deleted it, the first response must not be 404 (I1).
func (y *epochRunner) remove(ctx context.Context, s *epoch) {
	var group sync.WaitGroup
	work, held := make(chan [2]string), map[[2]string]bool{}
	for _, m := range s.held {
		held[[2]string{m.Repo, m.Digest}] = true
	}
	for range janitorsAtOnce {
		group.Go(func() {
			for one := range work {
				path, first := "/v2/"+one[0]+"/manifests/"+one[1], held[one]
				y.janitor.retryUntilCertain(ctx, func() bool {
					asked, cancel := context.WithTimeout(ctx, requestTimeout)
					defer cancel()
					a, err := exchange(asked, y.janitor.client, "https://"+y.workload.testbed.cluster.BalancerAddr,
						request{method: http.MethodDelete, path: path})
					certain := err == nil && (a.Status == http.StatusAccepted || a.Status == http.StatusNotFound)
					if first && certain {
						y.workload.countCheck("I1")
					}
					if first && certain && a.Status == http.StatusNotFound {
						y.workload.violation("I1", "sweep of season %d: %s@%s is not there, its push was acknowledged: %.300s", s.number, one[0], one[1], a.Body)
					}
					first = false
					return certain
				})
			}
		})
	}
	for one := range s.written {
		work <- one
	}
	close(work)
	group.Wait()
}
