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
	"github.com/pontoon-registry/pontoon/cluster/journal"
)

const (
	// archivePrefix is followed by the ids of cluster and node, and the name of a segment.
	archivePrefix = "pontoon-audit/"
	// shipTime bounds a round; the next goes on where it ended.
	shipTime = 5 * time.Minute
	// deleteStep bounds the objects that a round deletes.
	deleteStep = 1000
)

// shipper copies sealed segments into the archive, and deletes them there when they have expired.
type shipper struct {
	cfg    *Config
	folder folder
	// swept is when the files of former nodes were looked at last.
	swept time.Time
	// tried is set after the first round: until then it is not known what has a copy.
	tried atomic.Bool

	mu sync.Mutex // guards what follows
	// shipped is what the archive has of this node; nil until it was asked.
	shipped map[segmentID]journal.Segment
	// floors are the lines up to which streams have expired.
	floors map[string]uint64
}

// segmentID tells segments apart, also two with the same numbers after a disk was set back.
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

// openID is the id that a segment has until it is sealed.
func openID(s journal.Segment) segmentID { return segmentID{stream: s.Stream, first: s.First} }

func (s *shipper) has(segment journal.Segment) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, has := s.shipped[idOf(segment)]
	return has
}

// copies are the shipped segments of a stream that have not expired.
func (s *shipper) copies(stream string) []journal.Segment {
	return s.where(func(c journal.Segment) bool { return c.Stream == stream && c.Last > s.floors[stream] })
}

func (s *shipper) where(matches func(journal.Segment) bool) (found []journal.Segment) {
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
	s.locked(func() { s.floors[stream] = through })
}

func (s *shipper) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// ship is one round. It calls the archive only when there is something to do.
func (s *shipper) ship(ctx context.Context) error {
	select {
	case <-s.cfg.Ending:
		if !s.tried.Load() {
			return nil
		}
	default:
	}
	defer s.tried.Store(true)
	c := readCluster(ctx, s.cfg.Ledger)
	if s.cfg.Archive == nil || c.system == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, shipTime)
	defer cancel()
	prefix := archivePrefix + c.system.GetClusterId() + "/"
	own := prefix + s.cfg.NodeID + "/"
	for _, stream := range slices.Backward(streams) {
		for _, segment := range s.folder.sealed(stream) {
			if err := s.put(ctx, own, segment); err != nil {
				return err
			}
		}
	}
	for _, segment := range s.where(func(c journal.Segment) bool { return c.Last <= s.floors[c.Stream] }) {
		if err := s.cfg.Archive.Delete(ctx, own+segment.Name()); err != nil {
			return err
		}
		s.locked(func() { delete(s.shipped, idOf(segment)) })
	}
	if c.system.GetLeader() != s.cfg.NodeID || time.Since(s.swept) < expireEvery {
		return nil
	}
	s.swept = time.Now()
	return s.sweepFormer(ctx, prefix, c)
}

func (s *shipper) put(ctx context.Context, own string, segment journal.Segment) error {
	if s.shipped == nil { // only this goroutine changes it
		shipped := map[segmentID]journal.Segment{}
		err := listArchive(ctx, s.cfg.Archive, own, func(_ string, c journal.Segment) bool { shipped[idOf(c)] = c; return true })
		if err != nil {
			return err
		}
		s.locked(func() { s.shipped = shipped })
	}
	if s.has(segment) {
		return nil
	}
	content, err := s.folder.read(ctx, segment)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Verify says whether it had to be there
	}
	if err == nil {
		err = s.cfg.Archive.Put(ctx, own+segment.Name(), content)
	}
	if err != nil && !errors.Is(err, blobs.ErrExists) {
		return err
	}
	s.locked(func() { s.shipped[idOf(segment)] = segment })
	return nil
}

// sweepFormer deletes what has expired of nodes that are gone. Those of a cluster that this one was restored from stay: it may live.
func (s *shipper) sweepFormer(ctx context.Context, prefix string, c clusterView) error {
	r, ok := readRetention(ctx, s.cfg.Ledger)
	if !ok || r.clock < r.keep {
		return nil
	}
	var due []string
	err := listArchive(ctx, s.cfg.Archive, prefix, func(node string, segment journal.Segment) bool {
		if _, member := c.members[node]; member || r.overdue(segment) < 0 || len(due) == deleteStep {
			return false
		}
		due = append(due, prefix+node+"/"+segment.Name())
		return true
	})
	if err != nil || len(due) == 0 {
		return err
	}
	if err := s.cfg.Owns(ctx); err != nil {
		return err
	}
	return s.cfg.Archive.Delete(ctx, due...)
}

// listArchive shows the segments below a prefix, those of a stream oldest first. With false, see passes over the rest of one.
func listArchive(ctx context.Context, archive blobs.Archive, prefix string, see func(node string, s journal.Segment) bool) error {
	for after, again := "", true; again; {
		again = false
		for o, err := range archive.List(ctx, prefix, after) {
			if err != nil {
				return err
			}
			dir, name := path.Split(o.Key)
			if s, ok := journal.ParseName(name); ok && !s.Open && !see(path.Base(dir), s) {
				after, again = dir+s.Stream+"-z", true
				break
			}
		}
	}
	return nil
}
