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
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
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
	name string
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
}

// partsOf returns the segments of a stream, in order.
func (s *source) partsOf(stream string) (parts []part) {
	for _, p := range s.parts {
		if p.Stream == stream {
			parts = append(parts, p)
		}
	}
	slices.SortFunc(parts, func(a, b part) int { return a.Compare(b.Segment) })
	return parts
}

func (s *source) list(ctx context.Context, own segmentStore) error {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	all, err := own.list(ctx)
	s.parts = map[segmentID]part{}
	if err != nil && !errors.Is(err, errBehind) {
		return err
	}
	s.own = own
	for _, segment := range all {
		s.parts[idOf(segment)] = part{Segment: segment, own: true}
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
		s := &source{name: filepath.Base(dir)}
		js, err := openJournals(dir, nil)
		if err == nil {
			err = s.list(ctx, js)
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

// withReading lists the files of all members, and the archive's copies of any other segments, and then calls use. With
// allCopies it lists every copy.
func (t *Trail) withReading(ctx context.Context, allCopies bool, use func(*Reading) error) error {
	select {
	case t.readers <- struct{}{}:
		defer func() { <-t.readers }()
	default:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
			"this node is already serving %d audit log queries: try again, or use another node", maxReadings)
	}
	c := readCluster(ctx, t.cfg.Ledger)
	r := &Reading{archive: t.readableArchive(c.system), byID: map[string]*source{}, removalChecked: map[string]bool{}, cpu: t.cpu}
	r.AdminActions = t.cfg.AdminActions
	if c.system == nil {
		r.reportMissing("all other nodes: this node is not in a cluster")
		r.archive = nil
	}
	c.members[t.cfg.NodeID] = cmp.Or(c.members[t.cfg.NodeID], t.cfg.NodeName, "this one")
	ids := slices.Sorted(maps.Keys(c.members))
	errs := make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		s := &source{name: fmt.Sprintf("%s (%.8s)", c.members[id], id)}
		r.byID[id], r.sources = s, append(r.sources, s)
		wg.Go(func() { errs[i] = s.list(ctx, t.storeOf(id)) })
	}
	wg.Wait()
	for i, s := range r.sources {
		s.member = errs[i] == nil
		if !s.member {
			r.reportMissing("the pulls and denied requests of node %s, unless they are in the backups: %v", s.name, errs[i])
		}
	}
	for _, cluster := range r.lineage(ctx, c.system) {
		if r.archive != nil && cluster != "" {
			r.addCopies(ctx, archivePrefix+cluster+"/", allCopies)
		}
	}
	r.cpu <- struct{}{}
	defer func() { <-r.cpu }()
	return use(r)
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
		prefix := archivePrefix + all[i] + "/" + sourceMark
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

func (r *Reading) addCopies(ctx context.Context, prefix string, all bool) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(listTimeout, func() { cancel(fmt.Errorf("the backup storage %w", errUnresponsive)) })
	defer timeout.Stop()
	checked := map[string]bool{} // keyed by node and stream
	err := listArchive(ctx, r.archive, prefix, func(node string, segment journal.Segment) bool {
		timeout.Reset(listTimeout)
		s := r.byID[node]
		if s == nil {
			s = &source{name: fmt.Sprintf("former (%.8s)", node), parts: map[segmentID]part{}}
			r.byID[node], r.sources = s, append(r.sources, s)
		}
		own, stream := s.parts[idOf(segment)].own, node+segment.Stream
		// An open segment may have been sealed and shipped after the node responded. A copy that ends earlier is from before the
		// node's data directory was reverted.
		if open := s.parts[openID(segment)]; open.own && segment.To.Unix() >= open.To.Unix() {
			own = true
			delete(s.parts, openID(segment))
		}
		s.copies, s.parts[idOf(segment)] = prefix+node+"/", part{segment, own, true}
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
// missing only once.
func (r *Reading) readOwn(ctx context.Context, s *source, p part) (content []byte, err error) {
	if s.own == nil {
		return nil, errUnresponsive
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	r.withoutCPU(func() { content, err = s.own.read(ctx, p.Segment) })
	if errors.Is(err, errUnresponsive) {
		r.reportMissing("the remaining records of node %s, unless they are in the backups: %v", s.name, err)
		s.own = nil
	}
	return content, err
}

func (r *Reading) readCopy(ctx context.Context, s *source, p part) (content []byte, err error) {
	if r.archive == nil {
		return nil, errUnresponsive
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	r.withoutCPU(func() { content, err = r.archive.Get(ctx, s.copies+p.Name()) })
	if err != nil && (errors.Is(err, blobs.ErrUnavailable) || ctx.Err() != nil) {
		r.reportMissing("the remaining records that are only in the backups: %v", err)
		r.archive, r.partial, err = nil, true, errUnresponsive
	}
	return content, err
}
