package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// listTimeout limits the listing of a node's files, and the wait for each name from the archive. readTimeout limits
	// reading one file.
	listTimeout, readTimeout = 10 * time.Second, 30 * time.Second
	// maxReadings limits a node's concurrent searches and verifications. Only one of them uses the CPU at a time.
	maxReadings = 32
)

// clusterView describes the cluster according to this node's local state. It is empty before the node has joined.
type clusterView struct {
	system *metav1.System
	paused bool
	// outdated is the cause of the pause, if a newer state exists.
	outdated string
	// members maps node IDs to names.
	members map[string]string
}

func readCluster(ctx context.Context, ledger meta.Ledger) clusterView {
	c := clusterView{members: map[string]string{}}
	_ = ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // on an error, system stays nil
		c.outdated, _ = v.Outdated()
		c.paused, _ = v.Paused() // Nodes returns the error
		nodes, err := v.Nodes()
		for _, n := range nodes {
			c.members[n.GetId()] = n.GetName()
		}
		if err == nil {
			c.system, err = v.System()
		}
		return err
	})
	return c
}

// source is the audit log of one current or former node: its own files and their copies in the archive.
type source struct {
	id, name string
	// own is nil if only the copies are available. copies is their prefix in the archive.
	own    segmentStore
	copies string
	// member is true if the node is a current member and has responded.
	member bool
	parts  map[segmentID]part
}

type part struct {
	journal.Segment
	own, copied bool
	// excluded is true if the node's index shows that the segment cannot match the search.
	excluded bool
	// indexDigest identifies the node's index of the segment. It is set only for Verify.
	indexDigest []byte
}

// partsOf returns the segments of a stream, in order.
func (s *source) partsOf(stream string) []part {
	parts := make([]part, 0, len(s.parts)/len(streams))
	for _, p := range s.parts {
		if p.Stream == stream {
			parts = append(parts, p)
		}
	}
	sort.Slice(parts, func(i, j int) bool { // slices.SortFunc would copy two parts for each comparison
		a, b := &parts[i], &parts[j]
		return a.First < b.First || (a.First == b.First && a.From.Before(b.From))
	})
	return parts
}

func (s *source) list(ctx context.Context, own segmentStore, req *auditv1.ListSegmentsRequest) error {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	all, err := own.list(ctx, req)
	s.parts = make(map[segmentID]part, len(all))
	if err != nil && !errors.Is(err, errBehind) {
		return err
	}
	s.own = own
	for _, p := range all {
		s.parts[idOf(p.Segment)] = p
	}
	return err
}

// hasAllFrom reports whether the node itself has all lines from the given segment on.
func (s *source) hasAllFrom(from journal.Segment) bool {
	next := from.First
	for _, p := range s.partsOf(from.Stream) {
		if p.First > next {
			return false
		}
		next = max(next, p.Last+1)
	}
	return true
}

// Reading is the set of audit logs that one search or verification reads. It is not safe for concurrent use.
type Reading struct {
	// AdminActions is like Config.AdminActions. Set it after ReadFolder.
	AdminActions []string

	sources []*source
	// archive is nil if there is none or it does not respond.
	archive archiveReader
	// missing holds the reasons why the result may be incomplete that have not been sent yet (AUDIT-5).
	missing []string
	// partial means that the archive may have more segments than were listed.
	partial bool
	// onlyPulls limits the reported losses to those that affect the pulls in the time range.
	onlyPulls bool
	// byID indexes the sources by node ID, and is nil for ReadFolder. removalChecked holds the nodes whose removal was
	// checked for lost records.
	byID           map[string]*source
	removalChecked map[string]bool
	// cpu is a semaphore that is held while the reading computes, but not while it fetches or sends. It is nil for
	// ReadFolder.
	cpu chan struct{}
	// indexes is nil for ReadFolder.
	indexes *indexCache
	// unreadable is true once a search has failed to read a listed file.
	unreadable bool
	// fetching guards archive, partial, missing and source.own during concurrent calls of readOwn and readCopy.
	fetching sync.Mutex
}

func (r *Reading) reportMissing(format string, args ...any) {
	r.missing = append(r.missing, fmt.Sprintf(format, args...))
}

// ReadFolder opens audit log files without a running node. dir is the directory of one node, or has a subdirectory for
// each node.
func ReadFolder(ctx context.Context, dir string) (*Reading, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	r, dirs := &Reading{}, []string{dir}
	for _, e := range entries {
		if e.IsDir() {
			dirs = append(dirs, filepath.Join(dir, e.Name()))
		}
	}
	for _, dir := range dirs {
		s := &source{id: dir, name: filepath.Base(dir)}
		js, err := openJournals(dir, nil)
		if err == nil {
			err = s.list(ctx, js, nil)
		}
		if err != nil {
			r.reportMissing("%v", err)
		} else if len(s.parts) > 0 {
			r.sources = append(r.sources, s)
		}
	}
	if len(r.sources)+len(r.missing) == 0 {
		return nil, fmt.Errorf("%s has no audit log: expected files such as changes.jsonl in it or its subdirectories; "+
			"for a backup, give the path of pontoon-audit/CLUSTER", dir)
	}
	return r, nil
}

type readOptions struct {
	// terms and since are those of the search.
	terms []uint64
	since *timestamppb.Timestamp
	// verify lists every copy, and the digests of the indexes.
	verify bool
	// listingAge is the age up to which an earlier listing of the archive is used.
	listingAge time.Duration
}

// withReading lists the files of all members, and the archive's copies of any other segments, and then calls use.
func (t *Trail) withReading(ctx context.Context, o readOptions, use func(*Reading) error) error {
	select {
	case t.readers <- struct{}{}:
		defer func() { <-t.readers }()
	default:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
			"this node is already serving %d audit log queries: try again, or use another node", maxReadings)
	}
	c := readCluster(ctx, t.cfg.Ledger)
	r := &Reading{archive: t.readableArchive(c.system), byID: map[string]*source{}, removalChecked: map[string]bool{}, cpu: t.cpu}
	r.AdminActions, r.indexes = t.cfg.AdminActions, t.indexes
	if c.system == nil {
		r.reportMissing("all other nodes: this node is not in a cluster")
		r.archive = nil
	}
	c.members[t.cfg.NodeID] = cmp.Or(c.members[t.cfg.NodeID], t.cfg.NodeName, "this one")
	ids := slices.Sorted(maps.Keys(c.members))
	errs := make([]error, len(ids))
	req := &auditv1.ListSegmentsRequest{Terms: o.terms, Since: o.since, IndexDigests: o.verify}
	var wg sync.WaitGroup
	for i, id := range ids {
		s := &source{id: id, name: fmt.Sprintf("%s (%.8s)", c.members[id], id)}
		r.byID[id], r.sources = s, append(r.sources, s)
		wg.Go(func() { errs[i] = s.list(ctx, t.storeOf(id), req) })
	}
	wg.Wait()
	for i, s := range r.sources {
		s.member = errs[i] == nil
		if !s.member {
			r.reportMissing("the pulls and denied requests of node %s, unless they are in the backups: %v", s.name, errs[i])
		}
	}
	t.listCopies(ctx, r, c, o)
	r.cpu <- struct{}{}
	defer func() { <-r.cpu }()
	err := use(r)
	if r.unreadable { // the copy may have expired
		t.listing.Store(nil)
	}
	return err
}

func (t *Trail) storeOf(id string) segmentStore {
	if id == t.cfg.NodeID {
		return liveStore{t.journals, t}
	}
	return &peerStore{dial: func() (grpc.ClientConnInterface, error) { return t.dial(id) }}
}

func (t *Trail) dial(id string) (grpc.ClientConnInterface, error) {
	if t.cfg.Dial == nil {
		return nil, errors.New("this node has no cluster listener, so it cannot reach other nodes")
	}
	return t.cfg.Dial(id)
}

// lineage returns the IDs of this cluster, of the cluster from which it was restored, of that cluster's source, and so on.
func (r *Reading) lineage(ctx context.Context, system *metav1.System) []string {
	all := []string{system.GetClusterId(), system.GetRestored().GetClusterId()}
	if r.archive == nil || system.GetRestored().GetIncarnation() <= 1 {
		return all
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	for i := 1; i < len(all); i++ {
		prefix := objectname.AuditPrefix + all[i] + "/" + sourceMark
		for o, err := range r.archive.List(ctx, prefix, "") {
			if err != nil {
				r.reportMissing("the records from before an earlier restore: %v", err)
				return all
			}
			if source := strings.TrimPrefix(o.Key, prefix); !slices.Contains(all, source) {
				all = append(all, source)
			}
		}
	}
	return all
}

// addCopy adds a segment of the archive, and reports whether its node has it too.
func (r *Reading) addCopy(c archivedSegment) (s *source, own bool) {
	s = r.byID[c.node]
	if s == nil {
		s = &source{id: c.node, name: fmt.Sprintf("former (%.8s)", c.node), parts: map[segmentID]part{}}
		r.byID[c.node], r.sources = s, append(r.sources, s)
	}
	p := s.parts[idOf(c.segment)]
	p.Segment, p.copied = c.segment, true
	// An open segment may have been sealed and shipped after the node responded. A copy that ends earlier is from before the
	// node's data directory was reverted.
	if open := s.parts[openID(c.segment)]; open.own && c.segment.To.Unix() >= open.To.Unix() {
		p.own = true
		delete(s.parts, openID(c.segment))
	}
	s.copies, s.parts[idOf(c.segment)] = c.prefix+c.node+"/", p
	return s, p.own
}

// addCopies adds and returns the archive's segments below prefix. Unless all is true, it omits most of those that their node has.
func (r *Reading) addCopies(ctx context.Context, prefix string, all bool) (added []archivedSegment) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(listTimeout, func() { cancel(fmt.Errorf("the backup storage %w", errUnresponsive)) })
	defer timeout.Stop()
	checked := map[string]bool{} // keyed by node and stream
	err := listArchive(ctx, r.archive, prefix, func(node string, segment journal.Segment) bool {
		timeout.Reset(listTimeout)
		archived, stream := archivedSegment{prefix, node, segment}, node+segment.Stream
		added = append(added, archived)
		s, own := r.addCopy(archived)
		if all || !own || checked[stream] {
			return true
		}
		checked[stream] = true
		return !s.hasAllFrom(segment)
	})
	if err != nil {
		r.reportMissing("records that are only in the backups: %v", cmp.Or(context.Cause(ctx), err))
		r.archive, r.partial = nil, true
	}
	return added
}

// withoutCPU releases the CPU semaphore to other readings while wait runs.
func (r *Reading) withoutCPU(wait func()) {
	if r.cpu != nil {
		<-r.cpu
		defer func() { r.cpu <- struct{}{} }()
	}
	wait()
}

// readOwn and readCopy return errUnresponsive if the node or the archive has stopped responding. They report that in
// missing only once. Callers release the CPU semaphore.
func (r *Reading) readOwn(ctx context.Context, s *source, p part) ([]byte, error) {
	r.fetching.Lock()
	own := s.own
	r.fetching.Unlock()
	if own == nil {
		return nil, errUnresponsive
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	content, err := own.read(ctx, p.Segment)
	r.fetching.Lock()
	defer r.fetching.Unlock()
	if errors.Is(err, errUnresponsive) && s.own != nil {
		r.reportMissing("the remaining records of node %s, unless they are in the backups: %v", s.name, err)
		s.own = nil
	}
	return content, err
}

func (r *Reading) readCopy(ctx context.Context, s *source, p part) ([]byte, error) {
	r.fetching.Lock()
	archive := r.archive
	r.fetching.Unlock()
	if archive == nil {
		return nil, errUnresponsive
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	content, err := archive.Get(ctx, s.copies+p.Name())
	if err == nil || (!errors.Is(err, blobs.ErrUnavailable) && ctx.Err() == nil) {
		return content, err
	}
	r.fetching.Lock()
	defer r.fetching.Unlock()
	if r.archive != nil {
		r.reportMissing("the remaining records that are only in the backups: %v", err)
	}
	r.archive, r.partial = nil, true
	return nil, errUnresponsive
}
