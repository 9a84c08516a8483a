package outdated

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// noticePeriod is how long the revocation of a copy is reported. After an outage, it starts at the cluster's return.
const noticePeriod = 30 * 24 * time.Hour

// copies holds the heads of all clusters in a location. It is immutable, and no decision depends on it (OUTDATED-9).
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

func (p *publisher) updateCopies(ctx context.Context, l Location) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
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

// Notices returns a notice for each restored or recovered copy that has recently revoked access (OUTDATED-9). It reads no store.
// An outdated cluster has none, because its problem says what to do.
func (g *Guard) Notices(ctx context.Context) (out []*adminv1.Notice) {
	if g == nil || !g.state.Load().mayRun() {
		return nil
	}
	own, err := g.readHistory(ctx, meta.Read{Local: true})
	if err != nil {
		return nil // Health checks report an unreadable state.
	}
	last := map[string]int64{}
	for _, l := range g.cfg.Locations() {
		c := g.publisherOf(l).copies.Load()
		if c == nil {
			continue
		}
		if c.unreadable != nil && g.state.Load().findings.of(l).err == nil { // Jobs report the errors of the whole location.
			reason, _, _ := strings.Cut(c.unreadable.Error(), "\n")
			out = append(out, newNotice("cannot check all copies of this cluster for revocations in %s: %s. Give this node read access",
				l.Name, reason))
		}
		for _, h := range c.heads {
			if own.reportsRevocationOf(h) {
				last[h.cluster] = max(last[h.cluster], h.Revoked)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(last)) {
		out = append(out, newNotice("a restored or recovered copy of this cluster (%.64s) has revoked access, last at %s. "+
			"Unless it is a drill or for staging, repeat its revocations: until then, those credentials and permissions work here. "+
			"See deploy/docs/reference/cluster-copies.md#canceled-restores", id, time.Unix(0, last[id]).UTC().Format(time.RFC3339)))
	}
	return out
}

func newNotice(format string, args ...any) *adminv1.Notice {
	origin := &adminv1.ProblemOrigin{Ids: []string{jobs.MissingRevocation}, Resource: jobs.Cluster}
	return &adminv1.Notice{Text: fmt.Sprintf(format, args...), Origin: origin}
}

// reportsRevocationOf reports whether a head has a recent revocation, and belongs to a copy of this cluster or of a cluster that has
// failed over to this one.
func (o ownHistory) reportsRevocationOf(h head) bool {
	_, since := o.outageAt(h.Revoked)
	if h.Revoked == 0 || time.Since(time.Unix(0, since)) > noticePeriod || meta.InLineage(o.system, h.cluster) {
		return false
	}
	if h.cluster == o.system.GetClusterId()+backup.GuestSuffix { // This cluster may be that guest, or continue it.
		return !strings.Contains(o.system.GetLife(), h.Life[strings.LastIndexByte(h.Life, '.')+1:])
	}
	_, isCopy := h.Restored[o.system.GetClusterId()]
	for _, source := range meta.RestoreSources(o.system) {
		if isCopy || !source.GetFailover() {
			break
		}
		if h.cluster == source.GetClusterId()+backup.GuestSuffix {
			return h.Incarnation > source.GetIncarnation()
		}
		_, isCopy = h.Restored[source.GetClusterId()]
	}
	return isCopy
}
