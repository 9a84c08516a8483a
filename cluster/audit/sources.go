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
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// listTime bounds a node's list of files, and the wait for each name of the archive; readTime bounds the reading of a file.
	listTime, readTime = 10 * time.Second, 30 * time.Second
	// maxReadings bounds the searches and verifications of a node. One at a time gets a core.
	maxReadings = 32
)

// clusterView is what this node's own state says of the cluster; nothing before it has joined.
type clusterView struct {
	system *metav1.System
	// members are names by id.
	members map[string]string
}

func readCluster(ctx context.Context, ledger meta.Ledger) clusterView {
	c := clusterView{members: map[string]string{}}
	_ = ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // system stays nil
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

// source is the trail of one node, present or former: its own files and their copies.
type source struct {
	name string
	// own is nil where only copies are to be had; copies is their prefix in the archive.
	own    shelf
	copies string
	// member: the node is one now, and answered.
	member bool
	parts  map[segmentID]part
}

type part struct {
	journal.Segment
	own, copied bool
}

// of answers the parts of a stream, in order.
func (s *source) of(stream string) (parts []part) {
	for _, p := range s.parts {
		if p.Stream == stream {
			parts = append(parts, p)
		}
	}
	slices.SortFunc(parts, func(a, b part) int { return a.Compare(b.Segment) })
	return parts
}

func (s *source) list(ctx context.Context, own shelf) error {
	ctx, cancel := context.WithTimeout(ctx, listTime)
	defer cancel()
	all, err := own.list(ctx)
	if s.parts = map[segmentID]part{}; err != nil && !errors.Is(err, errBehind) {
		return err
	}
	s.own = own
	for _, segment := range all {
		s.parts[idOf(segment)] = part{Segment: segment, own: true}
	}
	return err
}

// hasRest says whether the node itself has all that follows on one of its segments.
func (s *source) hasRest(from journal.Segment) bool {
	next := from.First
	for _, p := range s.of(from.Stream) {
		if p.First > next {
			return false
		}
		next = max(next, p.Last+1)
	}
	return true
}

// Reading is the trails that one search or verification has before it. Not safe for concurrent use.
type Reading struct {
	sources []*source
	// archive is nil where there is none, or it does not answer.
	archive blobs.Archive
	// missing is what has yet to be told of why the answer may be incomplete (AUDIT-5).
	missing []string
	// partial says that the archive may have more than was listed.
	partial bool
	// byID are the sources, nil without a node; mourned are the nodes whose removal was looked at.
	byID    map[string]*source
	mourned map[string]bool
	// core is held while the reading works, and not while it fetches or sends; nil without a node.
	core chan struct{}
}

func (r *Reading) lacks(format string, args ...any) {
	r.missing = append(r.missing, fmt.Sprintf(format, args...))
}

// ReadFolder reads files without a node: dir is that of one node, or has one for each.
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
		f, err := openFolder(dir, nil)
		if err == nil {
			err = s.list(ctx, f)
		}
		if err != nil {
			r.lacks("%v", err)
		} else if len(s.parts) > 0 {
			r.sources = append(r.sources, s)
		}
	}
	if len(r.sources)+len(r.missing) == 0 {
		return nil, fmt.Errorf("%s has no audit log: expected files such as changes.jsonl in it or its subdirectories; for a backup, give the path of pontoon-audit/CLUSTER", dir)
	}
	return r, nil
}

// read asks all members for their files, and the archive for the rest, or with allCopies for all.
func (t *Trail) read(ctx context.Context, allCopies bool, use func(*Reading) error) error {
	select {
	case t.readers <- struct{}{}:
		defer func() { <-t.readers }()
	default:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
			"this node is already serving %d audit log queries: try again, or use another node", maxReadings)
	}
	r, c := &Reading{archive: t.cfg.Archive, byID: map[string]*source{}, mourned: map[string]bool{}, core: t.core}, readCluster(ctx, t.cfg.Ledger)
	if c.system == nil {
		r.lacks("all other nodes: this node is not in a cluster")
		r.archive = nil
	}
	c.members[t.cfg.NodeID] = cmp.Or(c.members[t.cfg.NodeID], "this one")
	ids := slices.Sorted(maps.Keys(c.members))
	errs := make([]error, len(ids))
	var asking sync.WaitGroup
	for i, id := range ids {
		s := &source{name: fmt.Sprintf("%s (%.8s)", c.members[id], id)}
		r.byID[id], r.sources = s, append(r.sources, s)
		asking.Go(func() { errs[i] = s.list(ctx, t.shelfOf(id)) })
	}
	asking.Wait()
	for i, s := range r.sources {
		if s.member = errs[i] == nil; !s.member {
			r.lacks("the pulls and denied requests of node %s, unless they are in the backups: %v", s.name, errs[i])
		}
	}
	for _, cluster := range []string{c.system.GetClusterId(), c.system.GetRestored().GetClusterId()} {
		if r.archive != nil && cluster != "" {
			r.addCopies(ctx, archivePrefix+cluster+"/", allCopies)
		}
	}
	r.core <- struct{}{}
	defer func() { <-r.core }()
	return use(r)
}

func (t *Trail) shelfOf(id string) shelf {
	if id == t.cfg.NodeID {
		return running{t.folder, t}
	}
	return &peer{dial: func() (grpc.ClientConnInterface, error) {
		if t.cfg.Dial == nil {
			return nil, errors.New("this node has no cluster listener, so it cannot reach other nodes")
		}
		return t.cfg.Dial(id)
	}}
}

func (r *Reading) addCopies(ctx context.Context, prefix string, all bool) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	patience := time.AfterFunc(listTime, func() { cancel(fmt.Errorf("the backup storage %w", errSilent)) })
	defer patience.Stop()
	asked := map[string]bool{} // by node and stream
	err := listArchive(ctx, r.archive, prefix, func(node string, segment journal.Segment) bool {
		patience.Reset(listTime)
		s := r.byID[node]
		if s == nil {
			s = &source{name: fmt.Sprintf("former (%.8s)", node), parts: map[segmentID]part{}}
			r.byID[node], r.sources = s, append(r.sources, s)
		}
		own, stream := s.parts[idOf(segment)].own || s.parts[openID(segment)].own, node+segment.Stream
		delete(s.parts, openID(segment)) // it was sealed and shipped since the node answered
		s.copies, s.parts[idOf(segment)] = prefix+node+"/", part{segment, own, true}
		if all || !own || asked[stream] {
			return true
		}
		asked[stream] = true
		return !s.hasRest(segment)
	})
	if err != nil {
		r.lacks("records that are only in the backups: %v", cmp.Or(context.Cause(ctx), err))
		r.archive, r.partial = nil, true
	}
}

// aside lets other readings work while this one waits.
func (r *Reading) aside(wait func()) {
	if r.core != nil {
		<-r.core
		defer func() { r.core <- struct{}{} }()
	}
	wait()
}

// readOwn and readCopy answer errSilent, having told of it once, when the node or the archive has ceased to answer.
func (r *Reading) readOwn(ctx context.Context, s *source, p part) (content []byte, err error) {
	if s.own == nil {
		return nil, errSilent
	}
	ctx, cancel := context.WithTimeout(ctx, readTime)
	defer cancel()
	r.aside(func() { content, err = s.own.read(ctx, p.Segment) })
	if errors.Is(err, errSilent) {
		r.lacks("the remaining records of node %s, unless they are in the backups: %v", s.name, err)
		s.own = nil
	}
	return content, err
}

func (r *Reading) readCopy(ctx context.Context, s *source, p part) (content []byte, err error) {
	if r.archive == nil {
		return nil, errSilent
	}
	ctx, cancel := context.WithTimeout(ctx, readTime)
	defer cancel()
	r.aside(func() { content, err = r.archive.Get(ctx, s.copies+p.Name()) })
	if err != nil && (errors.Is(err, blobs.ErrUnavailable) || ctx.Err() != nil) {
		r.lacks("the remaining records that are only in the backups: %v", err)
		r.archive, r.partial, err = nil, true, errSilent
	}
	return content, err
}
