package audit

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// sourceMark and the ID of a restored cluster's source name an object beside the nodes of that cluster. It lets the cluster's
	// own successors find the earlier records.
	sourceMark = "restored-from-"
	// shipTimeout limits one round of shipping. The next round continues where it stopped.
	shipTimeout = 5 * time.Minute
	// maxDeletesPerRound limits the objects of former nodes that one round deletes.
	maxDeletesPerRound = 1000
)

// shipper copies sealed segments to the archive, and deletes the copies when they expire.
type shipper struct {
	cfg      *Config
	journals journals
	// round is held during a round. It guards marked, which is true once the sourceMark is stored, and lastSweep.
	round  chan struct{}
	marked bool
	// lastSweep is the last time that the segments of former nodes were checked for expiry.
	lastSweep time.Time
	// tried is set after the first round. Until then it is unknown which segments have a copy.
	tried atomic.Bool
	// listed is when shipped was read from the archive. If it is nil, the next round reads it.
	listed atomic.Pointer[time.Time]

	mu sync.Mutex // guards the fields below
	// shipped holds this node's segments in the archive. It is nil until the archive has been listed.
	shipped map[segmentID]journal.Segment
	// expiredThrough is the last expired line of each stream.
	expiredThrough map[string]uint64
}

// segmentID identifies a segment. It includes the times, because line numbers can repeat after a disk was rolled back.
type segmentID struct {
	stream      string
	first, last uint64
	from, to    int64
	clock       time.Duration
}

func idOf(s journal.Segment) segmentID {
	if s.Open {
		return openID(s)
	}
	return segmentID{s.Stream, s.First, s.Last, s.From.Unix(), s.To.Unix(), s.Clock}
}

// openID returns the ID that a segment has until it is sealed.
func openID(s journal.Segment) segmentID { return segmentID{stream: s.Stream, first: s.First} }

func (s *shipper) has(segment journal.Segment) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, has := s.shipped[idOf(segment)]
	return has
}

// copies returns the shipped segments of a stream that have not expired.
func (s *shipper) copies(stream string) []journal.Segment {
	return s.shippedWhere(func(c journal.Segment) bool { return c.Stream == stream && c.Last > s.expiredThrough[stream] })
}

func (s *shipper) shippedWhere(matches func(journal.Segment) bool) (found []journal.Segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, segment := range s.shipped {
		if matches(segment) {
			found = append(found, segment)
		}
	}
	return found
}

func (s *shipper) expire(stream string, through uint64) {
	s.locked(func() { s.expiredThrough[stream] = through })
}

func (s *shipper) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// ship runs one round of shipping. It accesses the archive only if there is work to do.
func (s *shipper) ship(ctx context.Context) error {
	select {
	case <-s.cfg.Ending:
		if !s.tried.Load() {
			return nil
		}
	default:
	}
	select {
	case s.round <- struct{}{}:
		defer func() { <-s.round }()
	case <-ctx.Done():
		return ctx.Err()
	}
	defer s.tried.Store(true)
	c := readCluster(ctx, s.cfg.Ledger)
	if s.cfg.Archive == nil || c.system == nil || c.outdated != "" {
		return nil
	}
	if s.cfg.IsGuest != nil && s.cfg.IsGuest(ctx) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, shipTimeout)
	defer cancel()
	prefix := objectname.AuditPrefix + c.system.GetClusterId() + "/"
	nodePrefix := prefix + s.cfg.NodeID + "/"
	if source := c.system.GetRestored().GetClusterId(); source != "" && !s.marked && !c.paused {
		err := s.cfg.Archive.Put(ctx, prefix+sourceMark+source, []byte(source))
		if err != nil && !errors.Is(err, blobs.ErrExists) {
			return err
		}
		s.marked = true
	}
	for _, stream := range slices.Backward(streams) {
		for _, segment := range s.journals.sealed(stream) {
			if err := s.put(ctx, nodePrefix, segment); err != nil {
				return err
			}
		}
	}
	for _, segment := range s.shippedWhere(func(c journal.Segment) bool { return c.Last <= s.expiredThrough[c.Stream] }) {
		health.Progress(ctx)
		if err := s.cfg.Archive.Delete(ctx, nodePrefix+segment.Name()); err != nil {
			return err
		}
		s.locked(func() { delete(s.shipped, idOf(segment)) })
	}
	if c.system.GetLeader() != s.cfg.NodeID || time.Since(s.lastSweep) < expireInterval {
		return nil
	}
	s.lastSweep = time.Now()
	return s.sweepFormerNodes(ctx, prefix, c)
}

// shipAndReplicate ships, and then copies the cluster's segments to the replica, which otherwise gets them minutes later.
func (s *shipper) shipAndReplicate(ctx context.Context) error {
	err := s.ship(ctx)
	c := readCluster(ctx, s.cfg.Ledger)
	if err != nil || s.cfg.Replicate == nil || !s.tried.Load() || c.system == nil || c.paused {
		return err
	}
	return s.cfg.Replicate(ctx, objectname.AuditPrefix+c.system.GetClusterId()+"/")
}

func (s *shipper) put(ctx context.Context, nodePrefix string, segment journal.Segment) error {
	// The archive is listed again from time to time, because it may have been emptied or rolled back.
	if listed := s.listed.Load(); listed == nil || (time.Since(*listed) >= expireInterval && !s.has(segment)) {
		shipped := map[segmentID]journal.Segment{}
		err := listArchive(ctx, s.cfg.Archive, nodePrefix, func(_ string, c journal.Segment) bool { shipped[idOf(c)] = c; return true })
		if err != nil {
			return err
		}
		s.locked(func() { s.shipped = shipped })
		s.listed.Store(new(time.Now()))
	}
	if s.has(segment) {
		return nil
	}
	health.Progress(ctx)
	content, err := s.journals.read(ctx, segment)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Verify reports it if the segment should exist
	}
	if err == nil {
		err = s.cfg.Archive.Put(ctx, nodePrefix+segment.Name(), content)
	}
	if err != nil && !errors.Is(err, blobs.ErrExists) {
		return err
	}
	s.locked(func() { s.shipped[idOf(segment)] = segment })
	return nil
}

// sweepFormerNodes deletes the expired segments of nodes that have left. It keeps the segments of a cluster from which
// this one was restored, because that cluster may still be running.
func (s *shipper) sweepFormerNodes(ctx context.Context, prefix string, c clusterView) error {
	r, ok := readRetention(ctx, s.cfg.Ledger)
	if !ok || r.clock < r.keep {
		return nil
	}
	var due []string
	err := listArchive(ctx, s.cfg.Archive, prefix, func(node string, segment journal.Segment) bool {
		if _, member := c.members[node]; member || r.overdue(segment) < 0 || len(due) == maxDeletesPerRound {
			return false
		}
		due = append(due, prefix+node+"/"+segment.Name())
		return true
	})
	if err != nil || len(due) == 0 {
		return err
	}
	switch err := s.cfg.Owns(ctx); {
	case errors.Is(err, job.ErrPostponed):
		return nil
	case err != nil:
		return err
	}
	return s.cfg.Archive.Delete(ctx, due...)
}

// listArchive calls visit for the segments below prefix, oldest first within a stream. If visit returns false, the rest
// of that node's stream is skipped.
func listArchive(ctx context.Context, archive archiveReader, prefix string, visit func(node string, s journal.Segment) bool) error {
	for after, again := "", true; again; {
		again = false
		for o, err := range archive.List(ctx, prefix, after) {
			if err != nil {
				return err
			}
			dir, name := path.Split(o.Key)
			if s, ok := journal.ParseName(name); ok && !s.Open && !visit(path.Base(dir), s) {
				after, again = dir+s.Stream+"-z", true
				break
			}
		}
	}
	return nil
}
