package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// observer records what the driver has seen of the running nodes.
type observer struct {
	hashes map[uint64][]byte
	opener map[uint64]string
	// compactions and installs count the observed log compactions and snapshot installs.
	compactions, installs int
}

func newObserver() *observer {
	return &observer{hashes: map[uint64][]byte{}, opener: map[uint64]string{}}
}

// observe checks that states are equal at equal indexes (META-9), that one node opens each term (CLUSTER-3), and that no
// ready node's state moves back.
func (s *simCluster) observe(w *observer) {
	for _, sl := range s.slots {
		p := sl.live()
		if p == nil {
			continue
		}
		w.observeLog(sl, p)
		index, hash := p.State()
		if old := w.hashes[index]; old != nil && !bytes.Equal(old, hash) {
			s.problem("META-9: at index %d node %d has another hash than was seen before", index, sl.i)
		}
		w.hashes[index] = hash
		if o := p.term.opened.Load(); o != nil {
			if old := w.opener[o.term]; old != "" && old != p.id {
				s.problem("CLUSTER-3: term %d was opened by %s and by %s", o.term, old, p.id)
			}
			w.opener[o.term] = p.id
		}
		if !p.readied && p.Ready(context.Background()) == nil {
			p.readied = true
			if index < sl.highest {
				s.problem("CLUSTER-1: node %d is ready at index %d, before it was stopped it had %d", sl.i, index, sl.highest)
			}
		}
		if index < sl.highest && p.readied {
			s.problem("the state of node %d went back from %d to %d", sl.i, sl.highest, index)
		}
		sl.highest = max(sl.highest, index)
	}
	if len(w.hashes) > 100_000 {
		clear(w.hashes) // nodes are never that far apart
	}
}

// observeLog counts compactions and snapshot installs.
func (w *observer) observeLog(sl *slot, p *process) {
	first, err := p.logs.FirstIndex()
	store, serr := state.Path(sl.data)
	if err != nil || serr != nil {
		return // the node reports the error itself
	}
	store = filepath.Base(store)
	switch {
	case sl.store != "" && store != sl.store:
		w.installs++
	case first > sl.first && sl.first > 0:
		w.compactions++
	}
	sl.first, sl.store = first, store
}

// checkEnd runs the final checks, after all faults and clients have ended.
func (s *simCluster) checkEnd(h *history, w *observer) {
	if err := s.awaitStable(30 * time.Second); err != nil {
		s.problem("liveness: 30 s after the last fault: %v", err)
		return
	}
	for _, sl := range s.slots {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		if _, err := sl.live().Propose(ctx, putNode("end", fmt.Sprintf("end-%d:1", sl.i))); err != nil {
			s.problem("liveness: a write on node %d: %v", sl.i, err)
		}
		cancel()
	}
	s.checkConverged()
	s.observe(w)
	for _, sl := range s.slots {
		s.checkState(sl.live(), h)
	}
	s.checkHistory(h)
}

// checkConverged checks that all nodes reach the same state.
func (s *simCluster) checkConverged() {
	deadline, mismatch := time.Now().Add(10*time.Second), ""
	for time.Now().Before(deadline) {
		first, hash := s.slots[0].live().State()
		mismatch = ""
		for _, sl := range s.slots[1:] {
			index, other := sl.live().State()
			if index != first || !bytes.Equal(hash, other) {
				mismatch = fmt.Sprintf("node 0 is at %d with %.8x, node %d at %d with %.8x", first, hash, sl.i, index, other)
			}
		}
		if mismatch == "" {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	s.problem("the states do not become one: %s", mismatch)
}

// checkState checks that every acknowledged write took effect (CLUSTER-1) exactly once (META-5), and that no rejected
// write did.
func (s *simCluster) checkState(p *process, h *history) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	err := p.View(ctx, meta.Read{}, func(v *meta.View) error {
		puts, duty, err := effects(v)
		if err != nil {
			return err
		}
		for d, n := range puts {
			switch {
			case n > 1:
				s.problem("META-5: the write of %s took effect %d times (node %d)", d, n, p.slot.i)
			case h.refused[d]:
				s.problem("META-5: the write of %s was refused and took effect (node %d)", d, p.slot.i)
			}
		}
		for d := range h.acked {
			if puts[d] == 0 {
				s.problem("CLUSTER-1: the acknowledged write of %s is not in the state of node %d", d, p.slot.i)
			}
		}
		for i, d := range duty {
			if want := simJobStep(i + 1); d != want {
				s.problem("CLUSTER-3: step %d of the duty is %s, want %s (node %d)", i+1, d, want, p.slot.i)
				break
			}
		}
		for tag := range tagsOf(h) {
			row, err := v.Tag(simRepository, tag)
			if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
				return err
			}
			h.record(1000+p.slot.i, tagOp{tag: tag, verb: "get"}, time.Now(), tagResult{outcome: "ok", value: meta.Digest(row.GetDigest()).String()})
		}
		return nil
	})
	if err != nil {
		s.problem("read the end state of node %d: %v", p.slot.i, err)
	}
}

func tagsOf(h *history) map[string]bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	tags := map[string]bool{}
	for _, o := range h.ops {
		tags[o.Input.(tagOp).tag] = true
	}
	return tags
}

// effects reads from the events how often each write took effect, and the leader job's steps in order.
func effects(v *meta.View) (puts map[string]int, duty []string, err error) {
	puts = map[string]int{}
	var at meta.EventCursor
	for {
		rows, more, err := v.Events(at, 1000)
		if err != nil {
			return nil, nil, err
		}
		for _, e := range rows {
			at = e.EventCursor
			switch {
			case e.GetAction() != metav1.Action_ACTION_PUT_TAG:
			case e.GetTag() == simJobTag:
				duty = append(duty, meta.Digest(e.GetAfter()).String())
			default:
				puts[meta.Digest(e.GetAfter()).String()]++
			}
		}
		if !more {
			return puts, duty, nil
		}
	}
}

// checkHistory checks that the history of every tag is linearizable (CLUSTER-2).
func (s *simCluster) checkHistory(h *history) {
	h.mu.Lock()
	defer h.mu.Unlock()
	model := tagModel()
	for _, part := range model.Partition(h.ops) {
		switch porcupine.CheckOperationsTimeout(model, part, 0) {
		case porcupine.Ok:
		default:
			s.problem("CLUSTER-2: the history of tag %s is not linearizable (%d operations):\n%s", part[0].Input.(tagOp).tag, len(part), formatHistory(part))
			return
		}
	}
}

func formatHistory(ops []porcupine.Operation) string {
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return int(a.Call - b.Call) })
	var b bytes.Buffer
	for _, o := range ops {
		fmt.Fprintf(&b, "%12v %12v client %d %+v -> %+v\n", time.Duration(o.Call), time.Duration(o.Return), o.ClientId, o.Input, o.Output)
	}
	return b.String()
}

const simJobTag = "duty"

func simJobStep(n int) string {
	d, _ := meta.UnpackDigest(simManifest(fmt.Sprintf("duty step %d", n)).GetPutManifest().GetDigest())
	return d.String()
}

// simLeaderJob returns a leader job in which each step is conditional on the previous one. Two active leaders would
// repeat or skip a step.
func simLeaderJob(n *Node) Duty {
	return Duty{Name: "sim", Run: func(ctx context.Context, _ Leadership) error {
		return every(ctx, time.Second, func(ctx context.Context) error {
			now, err := readTag(ctx, n, simJobTag)
			if err != nil {
				return err
			}
			step := 1
			for now != "" && simJobStep(step) != now {
				step++
			}
			if now != "" {
				step++
			}
			c := simManifest(fmt.Sprintf("duty step %d", step))
			c.GetPutManifest().Tags = []string{simJobTag}
			c.GetPutManifest().Condition = &metav1.TagCondition{Absent: now == ""}
			if d, err := meta.ParseDigest(now); err == nil {
				c.GetPutManifest().Condition.Digest = d.Bytes()
			}
			if _, err = n.Propose(ctx, c); meta.KindOf(err) == metav1.Kind_KIND_PRECONDITION {
				return errors.New("another leader was faster") // the job is retried
			}
			return err
		})
	}}
}

// summary returns the operation counts as one line.
func (h *history) summary() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := fmt.Sprintf("%d operations:", len(h.ops))
	for _, k := range slices.Sorted(maps.Keys(h.counts)) {
		out += fmt.Sprintf(" %s %d,", k, h.counts[k])
	}
	return out[:len(out)-1]
}
