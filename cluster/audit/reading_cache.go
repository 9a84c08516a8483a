package audit

import (
	"context"
	"maps"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// listingAge limits how long searches from the newest record reuse a listing of the archive, which takes a request for each node
// and stream.
const listingAge = 10 * time.Minute

// For listingDemand after such a search, the node checks its listing every listingCheck, and renews it before a search has to.
const listingDemand, listingCheck = 4 * day, time.Minute

// archiveListing holds the copies that a search needed besides the members' own files. It is immutable.
type archiveListing struct {
	at time.Time
	// starts holds the first line of each member's streams. If these change, other copies are needed.
	starts map[[2]string]uint64
	copies []archivedSegment
}

type archivedSegment struct {
	prefix, node string
	segment      journal.Segment
}

// listCopies adds the archive's segments to a reading that has listed the members.
func (t *Trail) listCopies(ctx context.Context, r *Reading, c clusterView, o readOptions) {
	listing := &archiveListing{at: time.Now(), starts: r.starts()}
	last := t.listing.Load()
	isCurrent := last != nil && time.Since(last.at) < o.listingAge && maps.Equal(last.starts, listing.starts)
	if isCurrent && len(r.missing) == 0 {
		for _, archived := range last.copies {
			r.addCopy(archived)
		}
		return
	}
	for _, cluster := range r.lineage(ctx, c.system) {
		if r.archive != nil && cluster != "" {
			listing.copies = append(listing.copies, r.addCopies(ctx, objectname.AuditPrefix+cluster+"/", o.verify)...)
		}
	}
	if !o.verify && len(r.missing) == 0 {
		t.listing.Store(listing)
	}
}

// renewListings runs until ctx is done. A node that has no archive, or serves no searches, makes no requests.
func (t *Trail) renewListings(ctx context.Context) {
	if t.cfg.Archive == nil && t.cfg.Inherited == nil {
		return
	}
	backoff := job.Backoff{Initial: listingCheck, Max: time.Hour}
	for delay := listingCheck; pace.Wait(ctx, delay); {
		if time.Since(time.Unix(t.lastSearch.Load(), 0)) > listingDemand {
			continue
		}
		health.Progress(ctx)
		var succeeded time.Time
		o := readOptions{since: timestamppb.Now(), listingAge: listingAge - 2*listingCheck}
		_ = t.withReading(ctx, o, func(r *Reading) error { // after a failure, the next search lists the archive and reports the cause
			delay = backoff.Next(delay)
			if len(r.missing) == 0 {
				delay, succeeded = listingCheck, time.Now()
			}
			return nil
		})
		health.Schedule(ctx, succeeded, time.Time{})
	}
}

func (r *Reading) starts() map[[2]string]uint64 {
	starts := map[[2]string]uint64{}
	for _, s := range r.sources {
		for id := range s.parts {
			key := [2]string{s.id, id.stream}
			if first, found := starts[key]; !found || id.first < first {
				starts[key] = id.first
			}
		}
	}
	return starts
}
