package config

import (
	"log/slog"
	"testing"

	"github.com/pontoon-registry/pontoon/api/metrics"
)

// A pod comes back under its name at another address, while gossip still tells of its old self.
func TestANameThatWasSaidGetsNoAddressAddedEvenIfItIsTheHosts(t *testing.T) {
	name := labelOf(ThisHost().Name)
	for said, want := range map[string]bool{"": true, name: false} {
		c, err := Load("", Host{Name: name, Env: []string{"REGISTRY_CLUSTER_NODE=" + said}})
		if err != nil {
			t.Fatal(err)
		}
		if got := c.ForCluster(nil, metrics.New(), slog.Default()); got.Name != name || got.HostName != want {
			t.Errorf("cluster.node %q: the name is %q, HostName %v", said, got.Name, got.HostName)
		}
	}
}
