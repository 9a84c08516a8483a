package upgrade

import (
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestChunkedUploadsSurviveUpgradeAndRollback begins uploads on a release. That release must be able to finish what
// the new build continued before the upgrade was finalized, and the new build must finish all others.
func TestChunkedUploadsSurviveUpgradeAndRollback(t *testing.T) {
	harness.EachRelease(t, "18b9dbf", continueChunkedUploads)
}

func continueChunkedUploads(t *testing.T, release harness.Release) {
	for _, store := range []harness.Store{harness.NewDirectory(t), harness.NewBucket(t)} {
		t.Run(store.String(), func(t *testing.T) {
			upgrade := &harness.Upgrade{T: t, Release: release.Binary, IsOld: map[*harness.Node]bool{}}
			n := harness.NewCluster(t, store, harness.Options{InitialNodes: 1, NoBalancer: true, NoAccessLog: true, DrainDelay: "0s", BeforeStart: func(d *harness.Cluster) {
				upgrade.Cluster = d
				upgrade.Install(d.Nodes[0], true)
			}}).Nodes[0]
			rolledBack, continued, untouched := beginUpload(t, n, "a"), beginUpload(t, n, "b"), beginUpload(t, n, "c")

			upgrade.SwitchRelease(n, false)
			rolledBack.send(2)
			continued.send(2)
			upgrade.SwitchRelease(n, false)
			rolledBack.send(1)
			rolledBack.finish()

			upgrade.SwitchRelease(n, false)
			harness.FinalizeUpgrade(t, n)
			continued.send(6)
			continued.finish()
			untouched.finish()
		})
	}
}

// chunkedUpload is an upload whose chunks go to one node.
type chunkedUpload struct {
	t        *testing.T
	node     *harness.Node
	location string
	content  []byte
	offset   int
}

// beginUpload sends enough chunks for a part and a tail in a bucket, and for several pieces in a directory.
func beginUpload(t *testing.T, n *harness.Node, name string) *chunkedUpload {
	location, err := harness.NewClient(n.URL()).OpenUpload(t.Context(), "models/"+name)
	harness.Must(t, err)
	u := &chunkedUpload{t: t, node: n, location: location, content: harness.RandomBytes(name, 17*harness.MiB)}
	u.send(9)
	return u
}

// send sends chunks of 1 MiB.
func (u *chunkedUpload) send(chunks int) {
	client := harness.NewClient(u.node.URL())
	defer client.HTTP.CloseIdleConnections()
	for range chunks {
		_, err := client.Patch(u.t.Context(), u.location, u.offset, u.content[u.offset:][:harness.MiB])
		harness.Must(u.t, err)
		u.offset += harness.MiB
	}
}

// finish commits the chunks that were sent, and pulls the layer.
func (u *chunkedUpload) finish() {
	client, digest := harness.NewClient(u.node.URL()), harness.DigestOf(u.content[:u.offset])
	defer client.HTTP.CloseIdleConnections()
	created, err := client.Expect(u.t.Context(), http.StatusCreated, http.MethodPut, harness.WithQuery(u.location, "digest="+digest), nil, nil)
	harness.Must(u.t, err)
	pulled, err := client.Expect(u.t.Context(), http.StatusOK, http.MethodGet, created.Header.Get("Location"), nil, nil)
	if harness.Must(u.t, err); harness.DigestOf(pulled.Body) != digest {
		u.t.Errorf("pulled %d bytes that differ from the %d that were pushed", len(pulled.Body), u.offset)
	}
}
