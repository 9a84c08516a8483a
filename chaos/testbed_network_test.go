package chaos

import (
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// storeName is the end of the mesh at which the store is.
const storeName = "s3"

// wire is called before each start of a node: it may be new, or have another address than before.
func (a *testbed) wire(n *harness.Node) {
	a.t.Helper()
	harness.JoinMesh(a.mesh, n)
	a.route()
}

// route sends the current routes to all nodes that are not under a fault. The others get them after the storm.
func (a *testbed) route() {
	if a.d == nil { // the first nodes are starting; they get the routes once all of them run
		return
	}
	harness.SendRoutes(a.mesh, slices.DeleteFunc(slices.Clone(a.d.Nodes), func(n *harness.Node) bool { return !a.free(n) }))
}

// storage is the block of a node's config that leads to the store: by the node's own line, and its own door of the layer of
// faults before the server.
func (a *testbed) storage(n *harness.Node) string {
	a.t.Helper()
	line := a.mesh.Line(n.Name, storeName)
	if line == nil {
		target, err := a.s3.Door(n.Name)
		if err != nil {
			a.t.Fatal(err)
		}
		if line, err = a.mesh.Connect(n.Name, storeName, target); err != nil {
			a.t.Fatal(err)
		}
	}
	return strings.ReplaceAll(a.bucket.YAML(), a.bucket.Endpoint, "http://"+line.Addr())
}
