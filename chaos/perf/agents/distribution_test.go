package agents

import (
	"fmt"
	"testing"
)

// The targets of TestDistribution.
const (
	maxTimesBound = 2
	minSpeedUp    = 10
	maxCopies     = 3
	// minHostsForSpeedUp is the number of hosts from which minSpeedUp applies. Fewer hosts share three nodes too quickly.
	minHostsForSpeedUp = 64
)

// TestDistribution lets all hosts pull a new image at once, first through their agents and then from the nodes alone.
func TestDistribution(t *testing.T) {
	s := newSite(t, nil)
	pulls := s.startRollout(true).wait()
	s.logHosts(pulls)
	last, copies := pulls[len(pulls)-1].took.Seconds(), s.copiesSent(s.cluster.Nodes...)
	timesBound := last / s.lowerBound().Seconds()
	t.Logf("with agents: median host %.1f s, last host %.1f s; the nodes sent %.2f copies to hosts and %.2f to each other",
		pulls[len(pulls)/2].took.Seconds(), last, copies, s.copiesBetweenNodes())
	if timesBound > maxTimesBound {
		t.Errorf("the last host took %.2f times the lower bound, expected at most %d", timesBound, maxTimesBound)
	}
	if copies > maxCopies || copies < 1 {
		t.Errorf("the nodes sent %.2f copies, expected 1 to %d", copies, maxCopies)
	}

	comparison := "speed-up not measured"
	if *baseline {
		pulls = s.startRollout(false).wait()
		without := pulls[len(pulls)-1].took.Seconds()
		t.Logf("without agents: median host %.1f s, last host %.1f s; the nodes sent %.2f copies to hosts",
			pulls[len(pulls)/2].took.Seconds(), without, s.copiesSent(s.cluster.Nodes...)-copies)
		comparison = fmt.Sprintf("%.1f times sooner than without agents (%.1f s)", without/last, without)
		if without/last < minSpeedUp && len(pulls) >= minHostsForSpeedUp {
			t.Errorf("the speed-up is %.1f, expected at least %d", without/last, minSpeedUp)
		}
	}
	summary = fmt.Sprintf("%d agents, %d MiB at %d Mbit/s: last host after %.1f s, %.2f times the lower bound (%.1f s); %s; the nodes sent %.2f copies",
		len(pulls), *layerMiB, *linkMbit, last, timesBound, s.lowerBound().Seconds(), comparison, copies)
}
