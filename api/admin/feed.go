package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// feedMinInterval and feedHeartbeat are the shortest and longest time between two messages to a reader that has
	// caught up.
	feedMinInterval, feedHeartbeat = 100 * time.Millisecond, 10 * time.Second
	// maxReaders limits the readers of a node, and maxReadersPerLogin those of one subject. The admin socket counts as
	// one subject.
	maxReaders, maxReadersPerLogin = 1000, 8
	maxFeedPatterns                = 100
)

// feedService implements FeedService.
type feedService struct {
	ledger   meta.Ledger
	applied  func(context.Context, uint64) error
	draining <-chan struct{}
	throttle func(context.Context) func() error

	mu      sync.Mutex // guards readers and total
	readers map[string]int
	total   int
}

func newFeedService(c Config, throttle func(context.Context) func() error) adminv1connect.FeedServiceHandler {
	if c.Applied == nil {
		return adminv1connect.UnimplementedFeedServiceHandler{}
	}
	return &feedService{ledger: c.Ledger, applied: c.Applied, draining: c.Draining, throttle: throttle, readers: map[string]int{}}
}

// watch is the state of one WatchEvents call.
type watch struct {
	*adminv1.WatchEventsRequest
	actions map[string]bool
	// at is the last position that was read. It is valid only if begun is true.
	at    meta.EventCursor
	begun bool
	// incarnation identifies the cluster incarnation that at refers to. It is empty if the client gave a plain event ID.
	incarnation string
}

// incarnationID identifies an incarnation of the cluster. After a recovery, log indexes that only the lost nodes had are
// used again, so an index alone could be mistaken for a position in the new log.
func incarnationID(s *metav1.System) string {
	return fmt.Sprintf("%.4x", sha256.Sum256(fmt.Appendln(nil, s.GetClusterId(), s.GetIncarnation(), s.GetLife())))
}

func newWatch(req *adminv1.WatchEventsRequest) (w *watch, err error) {
	w = &watch{WatchEventsRequest: req}
	if n := max(len(req.GetRepositories()), len(req.GetActions())); n > maxFeedPatterns {
		return nil, invalid(metav1.Noun_NOUN_NAME,
			"got %d repositories or actions, at most %d are accepted: use patterns", n, maxFeedPatterns)
	}
	for _, pattern := range req.GetRepositories() {
		if _, err := parsePattern(pattern); err != nil {
			return nil, err
		}
	}
	if w.actions, err = meta.SelectActions(req.GetActions()); err == nil && req.GetAfter() != "" && req.GetAfter() != "now" {
		position, incarnation, _ := strings.Cut(req.GetAfter(), "@")
		w.at, err = meta.ParseEventID(position)
		w.begun, w.incarnation = true, incarnation
	}
	return w, err
}

func (f *feedService) WatchEvents(
	ctx context.Context, req *adminv1.WatchEventsRequest, to *connect.ServerStream[adminv1.WatchEventsResponse],
) error {
	w, err := newWatch(req)
	if err != nil {
		return err
	}
	id, _ := identityOf(ctx)
	if err := f.addReaders(id.Subject, 1); err != nil {
		return err
	}
	defer func() { _ = f.addReaders(id.Subject, -1) }() // decrementing cannot fail
	throttle := f.throttle(ctx)
	for lastLogin, login := time.Now(), originOf(ctx).login; ; {
		if login != nil && time.Since(lastLogin) >= feedHeartbeat { // log in again: the state does not reflect a changed password
			if id, err = login(); err != nil {
				return err
			}
			lastLogin = time.Now()
		}
		out, more := &adminv1.WatchEventsResponse{}, false
		id.Time = time.Now().UnixNano()
		err = viewAsCaller(withIdentity(ctx, id), f.ledger, "", func(v callerView) (err error) {
			more, err = w.read(v, out)
			return err
		})
		if err != nil {
			return err
		}
		out.Cursor = w.at.ID() + "@" + w.incarnation
		if err := cmp.Or(to.Send(out), throttle()); err != nil || (!more && !req.GetFollow()) {
			return err
		}
		err = ctx.Err()
		if !more {
			err = f.await(ctx, w.at)
		}
		if err != nil {
			return err
		}
	}
}

func (f *feedService) addReaders(subject string, n int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.total+n > maxReaders || f.readers[subject]+n > maxReadersPerLogin {
		return meta.Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_CURSOR,
			"a node allows %d event readers for each login, and %d in total: stop one, or use another node", maxReadersPerLogin, maxReaders)
	}
	f.total += n
	f.readers[subject] += n
	if f.readers[subject] == 0 {
		delete(f.readers, subject)
	}
	return nil
}

// await returns when there may be new events, or a heartbeat is due.
func (f *feedService) await(ctx context.Context, at meta.EventCursor) error {
	var waiter sync.WaitGroup
	defer waiter.Wait()
	beat, end := context.WithTimeout(ctx, feedHeartbeat)
	defer end()
	waiter.Go(func() {
		defer end()
		select {
		case <-beat.Done():
		case <-time.After(feedMinInterval):
			_ = f.applied(beat, at.Index+1) // the next read reports a closed state
		}
	})
	select {
	case <-f.draining:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
			"this node is shutting down: continue after %s on another node", at.ID())
	case <-beat.Done():
		return ctx.Err()
	}
}

// read fills in the next message, and reports whether the view has more events.
func (w *watch) read(v callerView, out *adminv1.WatchEventsResponse) (bool, error) {
	trimmed, until, err := v.Followers().Trimmed()
	system, readErr := v.System()
	if err := cmp.Or(err, readErr); err != nil {
		return false, err
	}
	incarnation := incarnationID(system)
	undone := w.incarnation != "" && w.incarnation != incarnation
	w.incarnation = incarnation
	if undone && w.at.Index > v.Index() {
		w.at = meta.EndOf(v.Index())
	}
	switch {
	case v.Stale():
		return false, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER,
			"this node has no quorum, so it cannot list recent changes")
	case w.at.Index > v.Index():
		return false, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_CURSOR,
			"after: got %s, and the log ends at %d: is the position from another cluster?", w.at.ID(), v.Index())
	case !w.begun && w.GetAfter() != "":
		w.at = meta.EndOf(v.Index())
	case w.begun && trimmed.Compare(w.at) > 0:
		out.Gap = &adminv1.Gap{Cause: "trimmed", Time: timestampOf(until)}
	}
	for _, name := range w.GetRepositories() { // an empty result would suggest that nothing happened
		if !strings.Contains(name, "*") && !v.rights.Allows(policy.Pull, name) {
			renamed := meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_NAME,
				"%s was renamed, and you may read only the events of its new name", name)
			return false, cmp.Or[error](v.authorize(policy.Pull, name), renamed) // authorize follows an alias
		}
	}
	from := w.at
	events, more, err := v.Events(from, maxPageSize)
	w.begun, w.at = true, meta.EndOf(v.Index())
	if more {
		w.at = events[len(events)-1].EventCursor
	}
	for i, e := range events {
		// If a restore is the first event after the reader's position, the reader may have seen events that the restore
		// undid.
		if e.GetAction() == metav1.Action_ACTION_RESTORE_CLUSTER && i == 0 && from.Index > 0 {
			out.Gap = cmp.Or(out.GetGap(), &adminv1.Gap{Cause: "restored", Time: timestampOf(e.GetWallTime())})
		}
		selected := len(w.GetRepositories()) == 0 || policy.Covers(w.GetRepositories(), e.GetRepository())
		if e.GetAction() == metav1.Action_ACTION_RENAME_REPOSITORY && v.rights.Allows(policy.Pull, e.GetSubject()) {
			selected = selected || policy.Covers(w.GetRepositories(), e.GetSubject())
		}
		if selected && w.actions[meta.ContentAction(e.GetAction())] && v.mayReadEvent(e) {
			out.Events = append(out.Events, changeOf(e, v.rights))
		}
	}
	if undone {
		out.Gap = cmp.Or(out.GetGap(), &adminv1.Gap{Cause: "restored", Time: timestampOf(v.WallTime())})
	}
	return more, err
}

// mayReadEvent reports whether the caller may see a content event. A permission within a project does not extend to an earlier project
// of the same name.
func (v callerView) mayReadEvent(e meta.EventItem) bool {
	if v.Access().PrecedesProject(e) {
		return v.rights.Allows(policy.Pull, policy.Everything)
	}
	return v.rights.Allows(policy.Pull, e.GetRepository())
}

func changeOf(e meta.EventItem, rights policy.Rights) *adminv1.Change {
	c := &adminv1.Change{
		Id:         e.ID(),
		Time:       timestampOf(e.GetWallTime()),
		Action:     meta.ContentAction(e.GetAction()),
		Repository: e.GetRepository(),
		Tag:        e.GetTag(),
		MediaType:  e.GetMediaType(),
		Size:       e.GetSize(),
		User:       e.GetActor(),
		Host:       e.GetHost(),
		UserAgent:  e.GetUserAgent(),
		RequestId:  e.GetRequestId(),
		Findings:   e.GetFindings(),
		Cause:      meta.EventCause(e.Event),
	}
	if len(e.GetBefore()) > 0 {
		c.Digest = meta.Digest(e.GetBefore()).String()
	}
	if len(e.GetAfter()) > 0 {
		c.Digest, c.Before = meta.Digest(e.GetAfter()).String(), c.GetDigest()
	}
	if meta.HasSourceRepository(e.Event) && rights.Allows(policy.Pull, e.GetSubject()) {
		c.FromRepository = e.GetSubject()
	}
	return c
}
