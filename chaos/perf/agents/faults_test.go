package agents

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const slowFactor = 10

// TestFaults verifies that every pull succeeds although one host has a tenth of the bandwidth, one agent sends wrong bytes, and a
// tenth of the agents and the tracker's node, which is also the leader, are killed at the same moment. It also verifies that each
// fault had an effect.
func TestFaults(t *testing.T) {
	var liars liars
	s := newSite(t, liars.configure)
	liars.start(s)
	slow := s.agents[liarCandidates]
	s.network.Limit(slow.Name, linkRate()/slowFactor)
	tracker, trackerID := s.trackerNode()
	if leader := s.cluster.Leader(time.Minute); leader != tracker { // the worst case: clients resume during an election
		s.cluster.MustTransferLeadership(leader, tracker)
	}

	r := s.startRollout(true)
	r.waitForProgress(s.layer.Size / 16)
	killed := r.relaying(r.pulls[liarCandidates+1:], (len(s.agents)+9)/10)
	r.waitForProgress(s.layer.Size / 3)
	copies := s.copiesSent(tracker)
	unfinished := r.countBelow(s.layer.Size * 3 / 4)
	t.Logf("killing %d agents and %s after %.1f s, while %d hosts lack a quarter of the layer or more",
		len(killed), tracker.Name, time.Since(r.began).Seconds(), unfinished)
	if unfinished < len(r.pulls)/2 {
		t.Error("the processes are killed too late to affect most pulls")
	}
	var kills sync.WaitGroup
	kills.Go(tracker.Proc.Kill)
	for _, p := range killed {
		kills.Go(p.agent.Proc.Kill)
	}
	kills.Wait()
	pulls := r.wait()
	s.logHosts(pulls)

	for _, p := range killed {
		if p.Resumes == 0 {
			t.Errorf("the agent of %s was killed, but its client did not resume the layer", p.agent.Name)
		}
	}
	s.checkBlamed(liars.chosen.Load())
	s.checkTrackerMissed(tracker, trackerID)
	slowTook := r.pulls[liarCandidates].took
	if slowTook < slowFactor*s.lowerBound() {
		t.Errorf("%s finished after %v, so its link was not slow", slow.Name, slowTook)
	}
	healthy := slices.DeleteFunc(pulls, func(p *pull) bool { return p.agent == slow || slices.Contains(killed, p) })
	t.Logf("with faults: median healthy host %.1f s, last healthy host %.1f s, last host of a killed agent %.1f s, slow host %.1f s; the nodes sent %.2f copies",
		healthy[len(healthy)/2].took.Seconds(), longest(healthy).Seconds(), longest(killed).Seconds(), slowTook.Seconds(),
		copies+s.copiesSent(s.cluster.Others(tracker)...))
}

func longest(pulls []*pull) (took time.Duration) {
	for _, p := range pulls {
		took = max(took, p.took)
	}
	return took
}

// trackerNode returns the node that tracks the layer, and its ID.
func (s *site) trackerNode() (tracker *harness.Node, id string) {
	var lowest [sha256.Size]byte
	for _, n := range s.cluster.Nodes {
		state, err := n.State()
		harness.Must(s.t, err)
		if rank := sha256.Sum256([]byte(state.Node + " " + s.layer.Digest)); tracker == nil || bytes.Compare(rank[:], lowest[:]) < 0 {
			tracker, id, lowest = n, state.Node, rank
		}
	}
	return tracker, id
}

// waitForProgress waits until half of the hosts have received the given number of bytes.
func (r *rollout) waitForProgress(received int64) {
	harness.Eventually(r.site.t, time.Minute+slowFactor*r.site.lowerBound(), "the pulls to progress", func() error {
		if behind := r.countBelow(received); behind > len(r.pulls)/2 {
			return fmt.Errorf("%d hosts have less than %d bytes", behind, received)
		}
		return nil
	})
}

// countBelow returns the number of hosts that have received less than the given number of bytes.
func (r *rollout) countBelow(received int64) (hosts int) {
	for _, p := range r.pulls {
		if p.Received.Load() < received {
			hosts++
		}
	}
	return hosts
}

// relaying returns count of the pulls that are in the middle of the layer and whose agents have sent chunks to peers.
func (r *rollout) relaying(pulls []*pull, count int) (found []*pull) {
	for _, p := range pulls {
		if got := p.Received.Load(); got > 0 && got < r.site.layer.Size*3/4 && p.agent.MustStatus().BytesToPeers > 0 {
			if found = append(found, p); len(found) == count {
				return found
			}
		}
	}
	r.site.t.Fatalf("%d agents are relaying in the middle of the layer, expected at least %d", len(found), count)
	return nil
}

var blameLine = regexp.MustCompile(`a peer sent wrong bytes.* peer=(\w+)`)

// checkBlamed verifies that the agents' logs name the liar, and no other agent, as the sender of wrong bytes.
func (s *site) checkBlamed(liar *harness.Agent) {
	if liar == nil {
		s.t.Error("no agent has sent wrong bytes, because no candidate had a child")
		return
	}
	blamed := map[string]int{}
	for _, a := range s.agents {
		log, err := os.ReadFile(a.LogFile())
		harness.Must(s.t, err)
		for _, match := range blameLine.FindAllSubmatch(log, -1) {
			blamed[string(match[1])]++
		}
	}
	s.t.Logf("%s sent wrong bytes, which its children reported %d times", liar.Name, blamed[liar.Name])
	if blamed[liar.Name] == 0 || len(blamed) > 1 {
		s.t.Errorf("the agents reported wrong bytes from %v, expected only %s", blamed, liar.Name)
	}
}

// checkTrackerMissed verifies that another node has tried to forward an announcement to the killed node.
func (s *site) checkTrackerMissed(killed *harness.Node, id string) {
	line := regexp.MustCompile(`tracker is unavailable.*` + regexp.QuoteMeta(id))
	if !slices.ContainsFunc(s.cluster.Others(killed), func(n *harness.Node) bool {
		log, err := n.LogSince(0)
		return err == nil && line.MatchString(log)
	}) {
		s.t.Errorf("no node has logged that the tracker on %s is unavailable", killed.Name)
	}
}
