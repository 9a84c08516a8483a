package cluster

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestNoNodeProposesAnOptionBeforeItsVersion(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.minVersion, c.maxVersion = 1, 9 }, func(*Node) {})
		awaitVersion(t, nodes, 9)
		for _, n := range nodes {
			set := &metav1.SetProxy{Proxy: &metav1.Proxy{MinAge: 1}}
			result, err := n.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_SetProxy{SetProxy: set}})
			if result != nil || meta.KindOf(err) != metav1.Kind_KIND_UNSUPPORTED || !strings.Contains(err.Error(), "min_age") {
				t.Errorf("node %s: got %v, %v", n.id, result, err)
			}
		}
	})
}
