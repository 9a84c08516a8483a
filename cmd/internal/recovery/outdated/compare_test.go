package outdated

import (
	"context"
	"log/slog"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
)

// soloNode is a node whose log has been compacted.
type soloNode struct{ *meta.Solo }

func (soloNode) ID() string { return "follower" }

func (soloNode) SetComparing(bool) {}

func (n soloNode) State() (uint64, []byte) { return n.Solo.State().Hash() }

func (soloNode) Entries(uint64, int64) ([]meta.LogEntry, []byte, error) { return nil, nil, nil }

// A follower that was stopped during the pause starts with it, and can be slightly behind the position in the store.
func TestAFollowerThatMissedTheResumeDoesNotPauseAgain(t *testing.T) {
	registry, store := signtest.NewRegistry(t), mem.New(0)
	node := soloNode{registry.Solo}
	g := New(t.Context(), Config{
		Node: node, Ledger: node, MaxAge: Ever, Log: slog.New(slog.DiscardHandler),
		Locations: func() []Location {
			return []Location{{Markers: store, Objects: store, Check: context.Cause}}
		},
	})
	signtest.Must(t, g.proposeAsNode(t.Context(), meta.PauseOutdated(string(succession.NewerMarker), 0)))
	g.refresh(t.Context())
	registry.Do(`resume_webhooks {incarnation: 2 life: "next"}`)
	applied, _ := node.State()
	ahead := backup.Position{Incarnation: 2, Life: "next", Index: applied + 1}
	signtest.Must(t, putPosition(t.Context(), store, positionName("solo"), ahead, ""))

	g.compareAtStart(t.Context())
	if !g.MaySend() {
		t.Fatalf("the jobs do not run: %v", g.Check())
	}
}
