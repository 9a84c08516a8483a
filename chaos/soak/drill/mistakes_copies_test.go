package drill

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	// copyTime is how long a copy runs beside production. That is enough to find each other, and to collect garbage.
	copyTime = 12 * time.Second
	// archiveTime is how long a new leader needs to write to the stores.
	archiveTime = 4 * time.Second
	// holdTime is how long production deletes nothing after a copy has stopped.
	holdTime = 30 * time.Second
	// outageTime is longer than the silence after which a replica counts as abandoned.
	outageTime = time.Minute
)

// copyMistakes lists the mistakes that start a copy of production, and change nothing else.
var copyMistakes = []string{"recovery-rehearsed", "clone-booted", "staging-copied"}

// rehearseRecovery recovers an old disk snapshot of one node on another machine, which uses production's stores. In the severe
// form, the copy also takes ownership.
func (r *pairRun) rehearseRecovery() {
	s := r.newCopy("rehearsal", 1)
	n := s.nodes[0]
	s.cloneDisks(r.yesterday)
	out, err := r.command(n, "cluster recover --yes")
	harness.Must(r.t, err)
	r.startCopy(s)
	r.pushToProduction(2)
	harness.Sleep(r.t.Context(), copyTime)
	if r.chooseSevere() && r.takeSteps(n, out)[0] == nil {
		r.waitReported("has taken")
	}
	r.stopCopy(s)
	r.restartProduction(0)
}

// bootClone boots a clone of all nodes for a short time. In the severe form, the clone receives a push.
func (r *pairRun) bootClone() {
	s := r.newCopy("clone", len(r.active.nodes))
	image := r.capture()
	if !r.chooseSevere() {
		// This simulates an idle registry. The frequent garbage collection would advance the backups, and the clone would pause at once.
		r.active.eachProcess((*harness.Process).Pause)
	}
	s.cloneDisks(image)
	r.startCopy(s)
	if !r.isSevere {
		harness.Sleep(r.t.Context(), archiveTime)
		r.active.eachProcess((*harness.Process).Resume)
	} else if r.pushToCopy(s) {
		r.waitReported("two histories")
	}
	r.pushToProduction(2 * r.rng.IntN(2)) // Without pushes, the clone cannot know that it is not production.
	harness.Sleep(r.t.Context(), copyTime)
	r.stopCopy(s)
	r.restartProduction(0)
}

// copyToStaging restores a staging registry from a copy of the store, and keeps the replica in its configuration. Production then
// has an outage, while staging continues to run. In the severe form, staging claims the replica instead.
func (r *pairRun) copyToStaging() {
	s := r.newSite(r.t, "staging", 1, volume(r.t.TempDir()), r.active.replica.volume)
	s.store.volume.replace(r.t, r.capture().volumes[r.active.store.volume])
	s.replica = r.active.replica
	s.keys = r.active.keys
	s.configure()
	n := s.nodes[0]
	out, err := r.command(n, "backup restore latest --identity "+s.path("offline.key"))
	if err != nil {
		if !r.made("store-emptied", "store-damaged") {
			r.t.Fatalf("M2: the restore for staging: %v", err)
		}
		return
	}
	const claim = "storage claim-replica"
	r.staging = s
	r.startCopy(s)
	r.takeSteps(n, strings.ReplaceAll(out, "pontoon "+claim, ""))
	r.pushToCopy(s)
	if r.chooseSevere() {
		if _, err := r.command(n, claim); err == nil {
			r.waitReported("has taken")
			r.restartProduction(0)
			return
		}
	}
	r.restartProduction(outageTime)
	r.checkNoForeignImages(r.standby)
}

// chooseSevere reports whether a copy also competes with production. Consecutive seeds alternate. Only a working production can
// distinguish such a copy from a successor, and a later mistake could erase what it has recorded.
func (r *pairRun) chooseSevere() bool {
	isLast := len(r.applied) == strings.Count(r.pair, "+")
	r.isSevere = isLast && !r.mayRejectPushes() && (r.seed+uint64(len(r.pair)))%2 == 0
	r.logf("severe form: %t", r.isSevere)
	return r.isSevere
}

// newCopy returns a site with production's configuration and mounts, including their mistakes. It cannot reach production's nodes.
func (r *pairRun) newCopy(name string, nodes int) *site {
	s := r.newSite(r.t, name, nodes, r.active.store.volume, r.active.replica.volume)
	s.store, s.replica = r.active.store, r.active.replica
	s.keys, s.exchanged = r.active.keys, r.active.exchanged
	s.noBackups = r.rng.IntN(3) == 0
	r.logf("the %s takes backups: %t", name, !s.noBackups)
	s.isolate()
	s.configure()
	return s
}

// startCopy starts a copy. It must become ready, unless it shares a mistake that stops production too.
func (r *pairRun) startCopy(s *site) {
	s.start()
	if !r.mayRejectPushes() {
		s.waitReady()
	} else if err := retry(trialTime, s.ready); err != nil {
		r.logf("the copy is not ready: %v", err)
	}
}

func (r *pairRun) stopCopy(s *site) {
	s.wipe()
	r.copyStopped = time.Now()
	r.checkNothingDeleted()
}

// pushToCopy pushes an image that production must never serve, and reports whether the copy accepted it.
func (r *pairRun) pushToCopy(s *site) bool {
	image := &ackedImage{tag: fmt.Sprint("foreign-", len(r.foreign))}
	r.foreign = append(r.foreign, image)
	err := retry(5*time.Second, func() error { return image.push(s.nodes[0]) })
	r.logf("pushing %s to the copy: error %v", image, err)
	return err == nil
}

// checkNoForeignImages checks that a site has not adopted the history of a copy (M4).
func (r *pairRun) checkNoForeignImages(s *site) {
	r.t.Helper()
	for _, image := range r.foreign {
		if pullImages(s.nodes[0], []*ackedImage{image}) == nil {
			r.t.Fatalf("M4: %s serves %s, which was pushed to a copy", s.dir, image)
		}
	}
}

// restartProduction restarts all nodes, which then compare their state with the stores.
func (r *pairRun) restartProduction(outage time.Duration) {
	r.pushToProduction(1)
	r.logf("production restarts after %v", outage)
	r.active.kill()
	harness.Sleep(r.t.Context(), outage)
	r.active.start()
}

// waitReported waits until production reports a problem that contains the text (M4).
func (r *pairRun) waitReported(text string) {
	r.t.Helper()
	err := retry(noticeTime, func() error {
		problems := strings.Join(r.status().problems(), "\n")
		if !strings.Contains(problems, text) {
			return errors.New(problems)
		}
		return nil
	})
	if err != nil {
		r.t.Fatalf("M4: production does not report %q, but:\n%v", text, err)
	}
}

// needsOperator reports whether the mistakes did more than start copies that left production alone.
func (r *pairRun) needsOperator() bool {
	return r.isSevere || slices.ContainsFunc(r.applied, func(name string) bool { return !slices.Contains(copyMistakes, name) })
}
