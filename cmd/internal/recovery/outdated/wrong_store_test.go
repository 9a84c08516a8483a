package outdated

import (
	"context"
	"encoding/json"
	"log/slog"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
)

// leadingNode is a soloNode that has recorded itself as the leader.
type leadingNode struct {
	soloNode
	id string
}

func (n leadingNode) ID() string { return n.id }

func TestOnlyAPauseByACopiedStoreEndsWithoutALoss(t *testing.T) {
	// A store has a head of the cluster that was written to writtenTo. If it is taken, a successor has revoked a secret.
	type store struct {
		name, writtenTo string
		role            succession.Role
		taken           bool
	}
	original, staging := store{name: "main", writtenTo: "main"}, store{name: "staging", writtenTo: "main", taken: true}
	takenReplica := store{"replica", "replica", succession.Replica, true}
	for name, c := range map[string]struct {
		starts    [][]store
		corrected bool
	}{
		"the bucket of a copy":          {[][]store{{staging}, {original}}, true},
		"then another copy":             {[][]store{{staging}, {{name: "other", writtenTo: "main"}}}, false},
		"then the original, taken":      {[][]store{{staging}, {{name: "main", writtenTo: "main", taken: true}}, {original}}, false},
		"a renamed store, taken back":   {[][]store{{staging}, {{name: "staging", writtenTo: "main"}}, {original}}, false},
		"a store that it has moved to":  {[][]store{{{name: "new", writtenTo: "new", taken: true}}, {original}}, false},
		"a removed replica":             {[][]store{{original, takenReplica}, {original}}, false},
		"a renamed and removed replica": {[][]store{{original, {"renamed", "replica", succession.Replica, true}}, {original}}, false},
		"a copy and a removed replica":  {[][]store{{staging, takenReplica}, {original}}, false},
		"a removed replica, and a copy": {[][]store{{original, takenReplica}, {staging}, {original}}, false},
	} {
		node := leadingNode{soloNode: soloNode{signtest.NewRegistry(t).Solo}}
		var own ownHistory
		signtest.Must(t, node.View(t.Context(), meta.Read{}, func(v *meta.View) (err error) {
			own, err = historyOf(v)
			return err
		}))
		node.id = own.system.GetLeader()
		self := owner.OwnershipOf(own.system)
		open := func(s store) Location {
			objects, marker := mem.New(0), self
			heads := map[string]head{self.Cluster: {History: own.History, Incarnation: self.Incarnation, Owned: true, Store: s.writtenTo}}
			if s.taken {
				marker.Cluster, marker.Incarnation = "next", self.Incarnation+1
				heads[marker.Cluster] = head{Revoked: 1}
			}
			for cluster, h := range heads {
				body, err := json.Marshal(h)
				signtest.Must(t, err)
				signtest.Must(t, objects.Archive().Put(t.Context(), headName(cluster, "writer", 1), body))
			}
			body, err := json.Marshal(marker)
			signtest.Must(t, err)
			_, err = objects.PutIfAbsent(t.Context(), owner.MarkName, body)
			signtest.Must(t, err)
			return Location{Name: s.name, Role: s.role, Check: context.Cause, Heads: objects.Archive(), Backups: objects.Archive(), Markers: objects}
		}
		var g *Guard
		for _, stores := range c.starts {
			var locations []Location
			for _, s := range stores {
				locations = append(locations, open(s))
			}
			g = New(t.Context(), Config{
				Node: node, Ledger: node, MaxAge: 365 * 24 * time.Hour, Log: slog.New(slog.DiscardHandler),
				Locations: func() []Location { return locations },
			})
			g.compareAtStart(t.Context())
		}
		resume, loss, err := g.PlanResume(t.Context())
		g.refresh(t.Context())
		if err != nil || resume == nil || (loss == "") != c.corrected || (g.Expired() == nil) != c.corrected {
			t.Errorf("%s: got %v, the loss %q, %v and %v", name, resume, loss, err, g.Expired())
		}
	}
}
