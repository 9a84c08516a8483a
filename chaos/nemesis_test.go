package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// plannedFault is one fault of a plan.
type plannedFault struct {
	fault fault
	seed  uint64        // seed for the fault's own random choices
	after time.Duration // delay before the injection
	hold  time.Duration // time from injection to healing
}

// storm is one fault, or two overlapping faults that may be healed in either order.
type storm []plannedFault

// plan generates storms. The sequence depends only on the seed and the kinds of fault, never on the cluster.
type plan struct {
	seed  uint64
	rng   *rand.Rand
	kinds []fault
	deck  []int
	count uint64
}

func newPlan(seed uint64, kinds []fault) *plan {
	return &plan{seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), kinds: kinds}
}

// drawKind draws a kind of fault from a shuffled deck that holds each kind as often as its weight, so that chance leaves none
// out.
func (p *plan) drawKind() fault {
	if len(p.deck) == 0 {
		for i, kind := range p.kinds {
			for range kind.weight {
				p.deck = append(p.deck, i)
			}
		}
		p.rng.Shuffle(len(p.deck), func(i, j int) { p.deck[i], p.deck[j] = p.deck[j], p.deck[i] })
	}
	kind := p.kinds[p.deck[0]]
	p.deck = p.deck[1:]
	return kind
}

func (p *plan) nextFault() plannedFault {
	kind := p.drawKind()
	hold := kind.hold
	if hold == ([2]time.Duration{}) {
		hold = [2]time.Duration{time.Second, 6 * time.Second}
	}
	p.count++
	return plannedFault{fault: kind, seed: p.count, after: p.between(0, 2*time.Second), hold: p.between(hold[0], hold[1])}
}

func (p *plan) between(low, high time.Duration) time.Duration {
	return low + time.Duration(p.rng.Int64N(int64(max(1, high-low)))).Round(time.Millisecond)
}

// next returns the next storm. Half of the storms have two faults, if both allow an overlap.
func (p *plan) next() storm {
	s := storm{p.nextFault()}
	if two := p.rng.IntN(2) == 0; two && !s[0].fault.exclusive {
		if second := p.nextFault(); !second.fault.exclusive {
			second.after = min(second.after, s[0].hold*3/4)
			return append(s, second)
		} else {
			p.deck = append(p.deck, slices.IndexFunc(p.kinds, func(k fault) bool { return k.name == second.fault.name })) // put it back for later
		}
	}
	return s
}

func TestAPlanIsAFunctionOfItsSeed(t *testing.T) {
	kinds := append(faults(), fault{name: "alone", weight: 3, exclusive: true})
	storms := 0 // enough for a whole deck
	for _, kind := range kinds {
		storms += kind.weight
	}
	tell := func(seed uint64) string {
		var reported strings.Builder
		p := newPlan(seed, kinds)
		drawn := map[string]int{}
		for range storms {
			s := p.next()
			if len(s) > 2 || len(s) == 2 && (s[0].fault.exclusive || s[1].fault.exclusive) {
				t.Errorf("a storm of %d faults, %s", len(s), s[0].fault.name)
			}
			for _, k := range s {
				drawn[k.fault.name]++
				fmt.Fprintf(&reported, "%s %d %v %v;", k.fault.name, k.seed, k.after, k.hold)
			}
		}
		for _, kind := range kinds {
			if kind.weight > 0 && drawn[kind.name] == 0 {
				t.Errorf("%s never occurred in %d storms", kind.name, storms)
			}
		}
		return reported.String()
	}
	if one, again, other := tell(7), tell(7), tell(8); one != again || one == other {
		t.Errorf("the same seed produced\n%s\nand\n%s\nanother seed produced\n%s", one, again, other)
	}
}

// nemesis executes a plan on the test's goroutine.
type nemesis struct {
	testbed *testbed
	plan    *plan
	history *check.History
	done    int            // number of injected faults
	missed  map[string]int // by kind: how often it had no target
	kinds   map[string]int
}

// injected is a fault that has not been healed yet.
type injected struct {
	plannedFault
	heal    func(context.Context) error
	detail  string
	at      time.Time
	from    time.Duration
	claimed []*harness.Node
}

// healTimeout limits each injection and each healing.
const healTimeout = 3 * time.Minute

// storm injects and heals all faults of a storm. Network faults are healed first, because healing another fault may wait for
// a restarted node, which needs to reach the leader.
func (m *nemesis) storm(ctx context.Context, s storm) {
	var there []*injected
	for _, one := range s {
		harness.Sleep(ctx, one.after)
		if i := m.inject(ctx, one); i != nil {
			there = append(there, i)
		}
	}
	for _, i := range healingOrder(there) {
		harness.Sleep(ctx, time.Until(i.at.Add(i.hold)))
		m.heal(i)
	}
}

// healingOrder sorts faults into the order in which they are healed.
func healingOrder(there []*injected) []*injected {
	slices.SortStableFunc(there, func(a, b *injected) int {
		switch {
		case a.fault.network && !b.fault.network:
			return -1
		case b.fault.network && !a.fault.network:
			return 1
		}
		return a.at.Add(a.hold).Compare(b.at.Add(b.hold))
	})
	return there
}

func TestNetworkHealsBeforeNodesAreStarted(t *testing.T) {
	kind := func(name string) fault {
		all := faults()
		return all[slices.IndexFunc(all, func(f fault) bool { return f.name == name })]
	}
	began := time.Now()
	late := &injected{plannedFault: plannedFault{fault: kind("net-asymmetric"), hold: 10 * time.Second}, at: began}
	soon := &injected{plannedFault: plannedFault{fault: kind("power-cut"), hold: 6 * time.Second}, at: began}
	later := &injected{plannedFault: plannedFault{fault: kind("kill-node"), hold: 7 * time.Second}, at: began}
	if got := healingOrder([]*injected{later, soon, late}); got[0] != late || got[1] != soon || got[2] != later {
		t.Errorf("%s, %s, %s", got[0].fault.name, got[1].fault.name, got[2].fault.name)
	}
}

func (m *nemesis) inject(ctx context.Context, s plannedFault) *injected {
	m.testbed.t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healTimeout)
	defer cancel()
	m.testbed.claimed = nil
	i := &injected{plannedFault: s, at: time.Now(), from: m.history.Now()}
	m.testbed.active.Store(s.fault.name, s.fault.confined)
	heal, detail, err := s.fault.inject(ctx, m.testbed, rand.New(rand.NewPCG(m.plan.seed, s.seed)))
	i.heal, i.detail, i.claimed = heal, detail, m.testbed.claimed
	m.testbed.publish()
	switch {
	case errors.Is(err, errNoTarget):
		m.recoverNodes(i)
		m.missed[s.fault.name]++
		m.testbed.active.Delete(s.fault.name)
		m.release(i)
		m.testbed.t.Logf("fault %d %s: %v", s.seed, s.fault.name, err)
		return nil
	case err != nil:
		m.testbed.t.Errorf("fault %d %s cannot be injected: %v", s.seed, s.fault.name, err)
		m.recoverNodes(i)
	}
	m.done++
	m.kinds[s.fault.name]++
	m.testbed.t.Logf("fault %d at %v: %s %s for %v", s.seed, i.from.Round(time.Millisecond), s.fault.name, detail, s.hold)
	return i
}

func (m *nemesis) heal(i *injected) {
	m.testbed.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), healTimeout)
	defer cancel()
	began := time.Now()
	if i.heal != nil {
		if err := i.heal(ctx); err != nil {
			m.testbed.t.Errorf("fault %d %s %s cannot be healed: %v", i.seed, i.fault.name, i.detail, err)
		}
	}
	m.testbed.active.Delete(i.fault.name)
	m.release(i)
	m.history.AddFault(check.Fault{Name: i.fault.name, Target: i.detail, From: i.from, Until: m.history.Now()})
	// The time limit of I11 starts now. It does not include the healing itself, such as waiting for a restart.
	m.testbed.t.Logf("fault %d at %v: %s healed in %v", i.seed, m.history.Now().Round(time.Millisecond), i.fault.name, time.Since(began).Round(time.Millisecond))
}

// recoverNodes restarts or resumes the claimed nodes of a fault whose injection failed.
func (m *nemesis) recoverNodes(i *injected) {
	if i.heal != nil {
		return // heal will do it
	}
	for _, n := range i.claimed {
		if n.Proc.Exited() {
			n.Start()
		} else {
			n.Proc.Resume()
		}
	}
}

// release frees the nodes that a fault has claimed.
func (m *nemesis) release(i *injected) {
	m.testbed.taken = slices.DeleteFunc(m.testbed.taken, func(n *harness.Node) bool { return slices.Contains(i.claimed, n) })
	m.testbed.publish()
}
