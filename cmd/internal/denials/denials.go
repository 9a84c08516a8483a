// Package denials remembers the recent denied requests of each user and robot, so that they can see the reasons without
// access to the audit log.
//
// # Guarantees
//
//   - A denial is listed only for the subject that sent the request, or whose account a failed login named. Its reason is
//     the error message of that response, so it reveals nothing that the subject could not have received.
//   - Memory is limited: a node keeps maxPerSubject denials for each of maxSubjects subjects. Repetitions are merged, so
//     a retry loop or password guessing does not displace other denials.
//   - A list costs one call to each node and reads no files. A node that does not respond is counted in the result.
//
// # Non-guarantees
//
//   - Denials are not stored. A node loses them when it restarts. The audit log is the permanent record.
//   - Anonymous requests are not remembered.
package denials

import (
	"cmp"
	"container/list"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxAge is how long a denial is listed, and maxListed limits a list.
	maxAge    = 24 * time.Hour
	maxListed = 50
	// maxSubjects and maxPerSubject limit a node's memory. The least recently denied subject is forgotten first.
	maxSubjects, maxPerSubject = 500, 20
	// maxLists limits a node's concurrent lists, and peerTimeout their wait for another node.
	maxLists    = 16
	peerTimeout = 3 * time.Second
)

// Config holds the dependencies of a Log.
type Config struct {
	NodeID string
	// Ledger lists the members of the cluster.
	Ledger meta.Ledger
	// Dial connects to another node. It is nil on a node without a cluster listener.
	Dial func(node string) (grpc.ClientConnInterface, error)
}

// Log holds the denials of this node, and reads those of the other nodes. It is safe for concurrent use.
type Log struct {
	auditv1.UnimplementedRecentDenialServiceServer
	cfg   Config
	lists chan struct{}

	mu        sync.Mutex // guards the fields below
	bySubject map[string]*list.Element
	// recent holds a *history for each subject, the most recently denied first.
	recent list.List
}

// history holds the denials of one subject, newest first. A stored Denial is never modified.
type history struct {
	subject string
	denials []*auditv1.Denial
}

// New returns an empty Log. It starts nothing.
func New(c Config) *Log {
	return &Log{cfg: c, lists: make(chan struct{}, maxLists), bySubject: map[string]*list.Element{}}
}

// Add remembers a failed request of a subject, if it is a denial. It does not block, and keeps no reference to r.
func (l *Log) Add(subject string, r *auditv1.Record, failure *meta.Error) {
	if subject == "" || strings.TrimPrefix(subject, policy.KindForeign) == policy.Anonymous {
		return
	}
	d := describe(r, failure)
	if d == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	entry := l.bySubject[subject]
	if entry == nil {
		entry = l.recent.PushFront(&history{subject: subject})
		l.bySubject[subject] = entry
	}
	l.recent.MoveToFront(entry)
	if l.recent.Len() > maxSubjects {
		delete(l.bySubject, l.recent.Remove(l.recent.Back()).(*history).subject)
	}
	h := entry.Value.(*history)
	h.denials = merge(append([]*auditv1.Denial{d}, h.denials...), maxPerSubject)
}

// merge returns at most n denials that have not expired, with each repetition counted in its first occurrence. The input
// must be sorted newest first.
func merge(all []*auditv1.Denial, n int) (out []*auditv1.Denial) {
	for _, d := range all {
		switch i := slices.IndexFunc(out, func(newer *auditv1.Denial) bool { return repeats(newer, d) }); {
		case time.Since(d.GetTime().AsTime()) > maxAge:
		case i >= 0:
			out[i] = proto.CloneOf(out[i])
			out[i].Count += d.GetCount()
		case len(out) < n:
			out = append(out, d)
		}
	}
	return out
}

// repeats ignores the reasons, which may contain a size or a waiting time that changes with each request.
func repeats(a, b *auditv1.Denial) bool {
	return a.GetOperation() == b.GetOperation() && a.GetRepository() == b.GetRepository() && a.GetReference() == b.GetReference() &&
		a.GetCause() == b.GetCause() && a.GetCredential() == b.GetCredential()
}

// ReadDenials implements RecentDenialService.
func (l *Log) ReadDenials(_ context.Context, req *auditv1.ReadDenialsRequest) (*auditv1.ReadDenialsResponse, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := &auditv1.ReadDenialsResponse{}
	if entry := l.bySubject[req.GetSubject()]; entry != nil {
		out.Denials = entry.Value.(*history).denials
	}
	return proto.CloneOf(out), nil
}

// List returns the denials of a subject on all nodes, newest first.
func (l *Log) List(ctx context.Context, subject string) (*adminv1.ListDenialsResponse, error) {
	select {
	case l.lists <- struct{}{}:
		defer func() { <-l.lists }()
	default:
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
			"this node is already listing denials for %d requests: try again", maxLists)
	}
	nodes, err := l.members(ctx)
	if err != nil {
		return nil, err
	}
	responses := make([]*auditv1.ReadDenialsResponse, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() { responses[i] = l.read(ctx, node, subject) })
	}
	calls.Wait()
	out := &adminv1.ListDenialsResponse{}
	for _, res := range responses {
		out.Denials = append(out.Denials, res.GetDenials()...)
		if res == nil {
			out.MissingNodes++
		}
	}
	slices.SortStableFunc(out.Denials, func(a, b *auditv1.Denial) int { return b.GetTime().AsTime().Compare(a.GetTime().AsTime()) })
	out.Denials = merge(out.Denials, maxListed)
	for _, d := range out.GetDenials() {
		d.Advice = cmp.Or(advice[d.GetCause()], advice[causeOther])
	}
	return out, nil
}

// members returns the IDs of this node and the other nodes.
func (l *Log) members(ctx context.Context) ([]string, error) {
	ids := []string{l.cfg.NodeID}
	err := l.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		nodes, err := v.Nodes()
		for _, n := range nodes {
			if n.GetId() != l.cfg.NodeID {
				ids = append(ids, n.GetId())
			}
		}
		return err
	})
	return ids, err
}

// read returns the denials on one node. It returns nil if the node does not respond, or if its release has no such service.
func (l *Log) read(ctx context.Context, node, subject string) (res *auditv1.ReadDenialsResponse) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	req := &auditv1.ReadDenialsRequest{Subject: subject}
	if node == l.cfg.NodeID {
		res, _ = l.ReadDenials(ctx, req) // cannot fail
	} else if l.cfg.Dial != nil {
		if conn, err := l.cfg.Dial(node); err == nil {
			res, _ = auditv1.NewRecentDenialServiceClient(conn).ReadDenials(ctx, req) // the caller counts a missing response
		}
	}
	return res
}
