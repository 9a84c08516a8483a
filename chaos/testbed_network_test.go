package chaos

import (
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// storeName is the name of the store in the mesh.
const storeName = "s3"

// connect connects a node to the mesh before each of its starts.
func (a *testbed) connect(n *harness.Node) {
	a.t.Helper()
	harness.JoinMesh(a.mesh, n)
	a.route()
}

// route sends the current routes to all nodes that are not under a fault. The others get them after the storm.
func (a *testbed) route() {
	if a.cluster == nil { // the first nodes are starting; they get the routes once all of them run
		return
	}
	harness.SendRoutes(a.mesh, slices.DeleteFunc(slices.Clone(a.cluster.Nodes), func(n *harness.Node) bool { return !a.isFree(n) }))
}

// storage returns a node's storage configuration. Each node reaches the store through its own TCP proxy and its own listener
// of the S3 fault proxy.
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
