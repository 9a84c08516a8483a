package outdated

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// copies holds the heads of all clusters in a location. It is immutable, and no pause depends on it (OUTDATED-9).
type copies struct {
	heads map[string]head
	tried time.Time
	// unreadable is the permanent error of the listing or of single heads.
	unreadable error
}

func (p *publisher) areCopiesDue() bool {
	interval := slowInterval
	if p.leads.Load() {
		interval = compareInterval
	}
	c := p.copies.Load()
	return c == nil || time.Since(c.tried) >= interval
}

func (p *publisher) updateCopies(ctx context.Context, l Location, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	next := copies{heads: map[string]head{}}
	if before := p.copies.Load(); before != nil {
		maps.Copy(next.heads, before.heads)
	}
	maps.Copy(next.heads, p.state.Load().findings.of(l).heads) // These need not be read again.
	if l.Heads != nil && l.Check(ctx) == nil {
		next.read(ctx, l.Heads)
	}
	next.tried = time.Now()
	p.copies.Store(&next)
}

// read replaces the heads. After a temporary error, it keeps the earlier heads too.
func (c *copies) read(ctx context.Context, archive blobs.Archive) {
	var r records
	err := r.readHeads(ctx, archive, "", finding{records: records{heads: c.heads}})
	switch {
	case isTemporary(ctx, err):
		maps.Copy(c.heads, r.heads)
	case r.heads == nil: // The listing has failed.
		c.unreadable = err
	default:
		c.heads, c.unreadable = r.heads, err
	}
}

// Notices returns a notice for each location in which the heads of copies cannot be read. It reads no store.
func (g *Guard) Notices() (out []*adminv1.Notice) {
	if g == nil || !g.state.Load().mayRun() {
		return nil
	}
	for _, l := range g.cfg.Locations() {
		c := g.publisherOf(l).copies.Load()
		if c == nil || c.unreadable == nil || g.state.Load().findings.of(l).err != nil { // Jobs report the errors of the whole location.
			continue
		}
		reason, _, _ := strings.Cut(c.unreadable.Error(), "\n")
		out = append(out, &adminv1.Notice{
			Text: fmt.Sprintf("cannot check all copies of this cluster for revocations in %s: %s. Give this node read access",
				l.Name, reason),
			Origin: &adminv1.ProblemOrigin{Ids: []string{jobs.UnreadableCopy}, Resource: jobs.Cluster},
		})
	}
	return out
}
