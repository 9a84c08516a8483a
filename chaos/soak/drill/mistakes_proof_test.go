package drill

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	// noticeTime is how long after a mistake the status may still be outdated.
	noticeTime = time.Minute
	// proofTime limits each step of a recovery. trialTime replaces it during noticeTime, when a failed proof is repeated.
	proofTime, trialTime = harness.SettleTimeout, 15 * time.Second
	// maxAtRisk is the longest period that a healthy registry may report as at risk. A longer one would leave nothing to prove.
	maxAtRisk = 30 * time.Second
)

var lossKinds = []string{"node", "disks", "bucket", "site"}

// proofSlots limits the copies of sites that run at once, for all pairs together.
var proofSlots = make(chan struct{}, 4*runtime.GOMAXPROCS(0))

// waitSurvivable waits until the status says that every loss is survivable (M3).
func (r *pairRun) waitSurvivable() (status siteStatus) {
	r.t.Helper()
	err := retry(harness.SettleTimeout, func() error {
		status = r.status()
		if len(status.unsurvivable()) > 0 {
			return errors.New(strings.Join(status.problems(), "\n"))
		}
		for _, claim := range status.Protection.Losses {
			if r.atRisk(claim) > maxAtRisk {
				return fmt.Errorf("the loss of %s would cost %s", claim.Kind, claim.AtRisk)
			}
		}
		return nil
	})
	if err != nil {
		r.t.Fatalf("M3: not every loss is survivable:\n%v", err)
	}
	return status
}

func (r *pairRun) atRisk(claim lossClaim) time.Duration {
	period, err := time.ParseDuration(cmp.Or(claim.AtRisk, "0s"))
	harness.Must(r.t, err)
	return period
}

// mustProve requires that every loss is survivable (M3), and proves the given ones (M2).
func (r *pairRun) mustProve(phase string, kinds ...string) {
	r.t.Helper()
	if failed := r.prove(phase, r.waitSurvivable(), kinds, proofTime); len(failed) > 0 {
		r.t.Fatalf("M2: %s the mistakes: %v", phase, failed)
	}
}

// proveClaims proves each loss that is called survivable while the mistakes are in effect (M2). Within noticeTime, a false claim
// must be withdrawn or become true.
func (r *pairRun) proveClaims() {
	for kinds := lossKinds; len(kinds) > 0; {
		isFinal := harness.Stalls.Elapsed(r.lastMistake) > noticeTime
		timeout := trialTime
		if isFinal {
			timeout = proofTime
		}
		failed := r.prove("during", r.status(), kinds, timeout)
		if len(failed) == 0 {
			return
		}
		if isFinal {
			r.t.Fatalf("M2: more than %v after the mistakes: %v", noticeTime, failed)
		}
		r.logf("not noticed yet: %v", failed)
		kinds = slices.Sorted(maps.Keys(failed))
		harness.Sleep(r.t.Context(), 5*time.Second)
	}
}

// prove causes each of the losses that the status calls survivable, on a copy of the active site. It returns the failures by kind.
func (r *pairRun) prove(phase string, status siteStatus, kinds []string, timeout time.Duration) map[string]error {
	image := r.capture()
	errs := make([]error, len(kinds))
	var proofs sync.WaitGroup
	var claimed []string
	for i, kind := range kinds {
		claim := status.claim(kind)
		if !claim.Survivable {
			continue
		}
		expected := r.expectedImages(status, status.requested.Add(-r.atRisk(claim)))
		claimed = append(claimed, fmt.Sprintf("%s (%d of %d images)", kind, len(expected), len(r.images)))
		lostNode := r.pushes % len(image.data)
		proofs.Go(func() {
			proofSlots <- struct{}{}
			defer func() { <-proofSlots }()
			r.t.Run(phase+"-"+kind, func(t *testing.T) {
				proof := lossProof{t: t, run: r, cluster: status.Cluster.ID, image: image, expected: expected, timeout: timeout}
				errs[i] = proof.cause(claim, lostNode)
			})
		})
	}
	proofs.Wait()
	r.logf("%s: tried the loss of %v", phase, claimed)
	failed := map[string]error{}
	for i, err := range errs {
		if err != nil {
			failed[kinds[i]] = err
		}
	}
	return failed
}

// lossProof follows the disaster runbook on the parts of a site that survive a loss. Its hosts mount the volumes correctly.
type lossProof struct {
	t        *testing.T
	run      *pairRun
	cluster  string
	image    siteImage
	expected []*ackedImage
	timeout  time.Duration
}

func (p lossProof) cause(claim lossClaim, lostNode int) error {
	store, replica := p.image.volumes[p.run.active.store.volume], p.image.volumes[p.run.active.replica.volume]
	kind := claim.Kind
	if kind == "node" && strings.Contains(claim.Detail, "restore") { // The cluster has too few voters to continue.
		kind = "disks"
	}
	switch kind {
	case "node":
		// Real survivors keep their store. Its heads name that path, so the nodes would reject this copy if it lacks layers.
		store = maps.Clone(store)
		maps.DeleteFunc(store, func(name string, _ treeEntry) bool { return strings.Contains(name, "pontoon-head/") })
		return p.loseNode(p.newSite(kind, len(p.image.data), store, replica), lostNode)
	case "disks":
		return p.restore(p.newSite(kind, 1, store, replica))
	case "bucket":
		return p.refill(p.newSite(kind, len(p.image.data), nil, replica))
	default:
		return p.restore(p.newSite(kind, 1, replica, nil))
	}
}

func (p lossProof) newSite(kind string, nodes int, store, replica fileTree) *site {
	s := p.run.newSite(p.t, "lost-"+kind, nodes, volume(p.t.TempDir()), volume(p.t.TempDir()))
	s.store.volume.replace(p.t, store)
	s.replica.volume.replace(p.t, replica)
	s.keys = p.run.active.keys
	s.configure()
	return s
}

// startCopies starts the nodes on copies of the data directories.
func (p lossProof) startCopies(s *site) {
	s.isolate()
	s.cloneDisks(p.image)
	s.start()
}

// loseNode checks that the other nodes serve the images. Images that a mistake has already made unavailable are left to the proofs of
// the other losses.
func (p lossProof) loseNode(s *site, lost int) error {
	s.nodes = slices.Delete(s.nodes, lost, lost+1)
	p.startCopies(s)
	store, replica := p.image.volumes[p.run.active.store.volume], p.image.volumes[p.run.active.replica.volume]
	_, isMarked := store["_objects/pontoon-owner.json"] // No node reads from an emptied store before the operator confirms it.
	expected := slices.DeleteFunc(p.expected, func(i *ackedImage) bool {
		return i.destroyed || i.reverted || (!isMarked && replica.find(i.layer()) == "")
	})
	return retry(p.timeout, func() error { return pullImages(s.nodes[0], expected) })
}

func (p lossProof) restore(s *site) error {
	_, err := runCLI(s.nodes[0], "snapshot restore latest --cluster "+p.cluster+" --identity "+s.path("offline.key"))
	if err != nil {
		return err
	}
	s.start()
	return p.checkRecovered(s)
}

func (p lossProof) refill(s *site) error {
	p.startCopies(s)
	err := retry(p.timeout, func() error {
		_, err := runCLI(s.nodes[0], "gc take-ownership --new-store --yes")
		return err
	})
	if err != nil {
		return err
	}
	err = retry(p.timeout, func() error {
		tree := s.store.volume.read(p.t)
		for _, image := range p.expected {
			if tree.find(image.layer()) == "" {
				return fmt.Errorf("the refilled store lacks the layer of %s", image)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return p.checkRecovered(s)
}

// checkRecovered checks that a site accepts a push and serves the expected images.
func (p lossProof) checkRecovered(s *site) error {
	probe := ackedImage{tag: "recovered"}
	if err := retry(p.timeout, func() error { return probe.push(s.nodes[0]) }); err != nil {
		return errors.Join(err, s.ready())
	}
	return retry(p.timeout, func() error { return pullImages(s.nodes[0], p.expected) })
}

// proveFailover loses the real site, and fails over to the standby that has run during the mistakes (M2).
func (r *pairRun) proveFailover() {
	status := r.waitSurvivable()
	r.active.wipe()
	expected := r.expectedImages(status, status.requested.Add(-r.atRisk(status.claim("site"))))
	_, err := r.command(r.standby.nodes[0], "standby failover --yes")
	if err == nil {
		err = lossProof{expected: expected, timeout: proofTime}.checkRecovered(r.standby)
	}
	if err != nil {
		r.t.Fatalf("M2: the failover: %v", err)
	}
}
