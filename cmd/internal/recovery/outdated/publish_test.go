package outdated

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/cluster/signtest"
)

// slowArchive records the deadline of a write, and misses it.
type slowArchive struct {
	blobs.Archive
	deadline time.Time
}

func (a *slowArchive) Put(ctx context.Context, _ string, _ []byte) error {
	a.deadline, _ = ctx.Deadline()
	return context.DeadlineExceeded
}

func TestTheLastWriteWaitsForARevocationAndWarns(t *testing.T) {
	var log strings.Builder
	node, archive := soloNode{signtest.NewRegistry(t).Solo}, &slowArchive{Archive: mem.New(0).Archive()}
	l := Location{Check: context.Cause, Heads: archive, Backups: archive}
	g := New(t.Context(), Config{
		Node: node, Ledger: node, Log: slog.New(slog.NewTextHandler(&log, nil)), Locations: func() []Location { return []Location{l} },
	})
	g.compareAtStart(t.Context())
	began := time.Now()
	g.publisherOf(l).flushLocation(t.Context(), l, lastWriteTimeout, began.UnixNano())
	if waited := archive.deadline.Sub(began); waited < revocationTimeout || !strings.Contains(log.String(), "last revocation") {
		t.Errorf("got the timeout %s and the log %q", waited, &log)
	}
}
