package config

import (
	"log/slog"
	"testing"

	"github.com/pontoon-registry/pontoon/api/metrics"
)

// A restarted pod has the same name at a new address, while gossip still lists the old address.
func TestExplicitNodeNameIsNotTreatedAsHostName(t *testing.T) {
	name := labelOf(ThisHost().Name)
	for given, want := range map[string]bool{"": true, name: false} {
		c, err := Load("", Host{Name: name, Env: []string{"REGISTRY_CLUSTER_NODE=" + given}})
		if err != nil {
			t.Fatal(err)
		}
		if got := c.ForCluster(nil, metrics.New(), slog.Default()); got.Name != name || got.HostName != want {
			t.Errorf("cluster.node %q: the name is %q, HostName %v", given, got.Name, got.HostName)
		}
	}
}
