package harness

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// NewLine opens a TCP proxy to the target in the given mode. It is closed when the test ends.
func NewLine(t testing.TB, target string, mode proxy.Mode) *proxy.Line {
	t.Helper()
	l, err := proxy.OpenLine(FreeAddr(t), target)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	l.Set(mode)
	return l
}

// JoinMesh routes a node's connections to its peers through the mesh. Call it before each start, because the node may be
// new or have a new address.
func JoinMesh(mesh *proxy.Mesh, n *Node) {
	n.T.Helper()
	if n.Faults == nil {
		n.Faults = EnableFaults(n.T, n, nil)
	}
	if slices.Contains(mesh.Nodes(), n.Name) {
		Must(n.T, mesh.Move(n.Name, n.PeerAddr))
	} else {
		Must(n.T, mesh.Join(n.Name, n.PeerAddr))
	}
	const setting = "PONTOON_FAULTS_SET="
	n.Env = slices.DeleteFunc(n.Env, func(line string) bool { return strings.HasPrefix(line, setting) })
	set, err := json.Marshal(map[string]any{"dial": mesh.Routes(n.Name)})
	Must(n.T, err)
	n.Env = append(n.Env, setting+string(set))
}

// SendRoutes sends the mesh's current routes to those of the nodes that run.
func SendRoutes(mesh *proxy.Mesh, nodes []*Node) {
	var group sync.WaitGroup
	for _, n := range nodes {
		if n.Faults == nil || n.Proc == nil || n.Proc.Exited() {
			continue
		}
		group.Go(func() {
			_ = n.Faults.SetRoutes(context.Background(), mesh.Routes(n.Name)) // the node may have just exited
		})
	}
	group.Wait()
}
