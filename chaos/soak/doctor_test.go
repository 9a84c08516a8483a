package soak

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestDoctorFinishesDespiteHangs verifies that doctor finishes within 30 seconds when the store and a node hang, even
// if it runs on that node.
func TestDoctorFinishesDespiteHangs(t *testing.T) {
	t.Parallel()
	b := harness.NewBucket(t)
	d := harness.NewCluster(t, b, harness.Options{})
	b.Server.Pause()
	d.Nodes[1].Proc.Pause()
	for _, n := range d.Nodes[:2] {
		began := time.Now()
		said := strings.Join(n.Doctor(), "\n")
		took := time.Since(began)
		t.Logf("on %s, after %v:\n%s", n.Name, took, said)
		if took > 30*time.Second || strings.Contains(said, "to node2") ||
			!regexp.MustCompile("(?s)problem node node2 does not respond.*problem store "+n.Name).MatchString(said) {
			t.Error("want the node and the store reported within 30s, and no port problem reported for a paused process")
		}
	}
}
