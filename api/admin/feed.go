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
	// feedPause is the least time between two messages to a follower who has caught up, and feedBeat the most.
	feedPause, feedBeat = 100 * time.Millisecond, 10 * time.Second
	// maxFollowers bounds those of a node, and maxOwnFollowers those of one login. The socket has few connections, and counts as one.
	maxFollowers, maxOwnFollowers = 1000, 8
	maxFeedPatterns               = 100
)

// feed serves FeedService.
type feed struct {
	ledger   meta.Ledger
	applied  func(context.Context, uint64) error
	draining <-chan struct{}
	rest     func(context.Context) func() error

	mu        sync.Mutex // guards the counts
	followers map[string]int
	total     int
}

func newFeed(c Config, rest func(context.Context) func() error) adminv1connect.FeedServiceHandler {
	if c.Applied == nil {
		return adminv1connect.UnimplementedFeedServiceHandler{}
	}
	return &feed{ledger: c.Ledger, applied: c.Applied, draining: c.Draining, rest: rest, followers: map[string]int{}}
}

// watch is one call of WatchEvents.
type watch struct {
	*adminv1.WatchEventsRequest
	actions map[string]bool
	// at is the last place that was read, once begun.
	at    meta.EventCursor
	begun bool
	// life says in which life of the cluster that was; empty for the id of an event, which does not say.
	life string
}

// lifeOf tells the lives of a cluster apart. A recovery gives the indexes again that only the lost nodes had, so an index alone
// could pass for a place in the new log.
func lifeOf(s *metav1.System) string {
	return fmt.Sprintf("%.4x", sha256.Sum256(fmt.Appendln(nil, s.GetClusterId(), s.GetIncarnation(), s.GetLife())))
}

func newWatch(req *adminv1.WatchEventsRequest) (w *watch, err error) {
	w = &watch{WatchEventsRequest: req}
	if n := max(len(req.GetRepositories()), len(req.GetActions())); n > maxFeedPatterns {
		return nil, invalid(metav1.Noun_NOUN_NAME, "got %d repositories or actions, at most %d are accepted: use patterns", n, maxFeedPatterns)
	}
	for _, pattern := range req.GetRepositories() {
		if _, err := selectionOf(pattern); err != nil {
			return nil, err
		}
	}
	if w.actions, err = meta.SelectActions(req.GetActions()); err == nil && req.GetAfter() != "" && req.GetAfter() != "now" {
		place, life, _ := strings.Cut(req.GetAfter(), "@")
		w.at, err = meta.ParseEventID(place)
		w.begun, w.life = true, life
	}
	return w, err
}

func (f *feed) WatchEvents(ctx context.Context, req *adminv1.WatchEventsRequest, to *connect.ServerStream[adminv1.WatchEventsResponse]) error {
	w, err := newWatch(req)
	if err != nil {
		return err
	}
	id, _ := identityOf(ctx)
	if err := f.count(id.Subject, 1); err != nil {
		return err
	}
	defer func() { _ = f.count(id.Subject, -1) }() // leaving is never refused
	rest := f.rest(ctx)
	for proven, login := time.Now(), originOf(ctx).login; ; {
		if login != nil && time.Since(proven) >= feedBeat { // the ledger knows nothing of a password that has changed
			if id, err = login(); err != nil {
				return err
			}
			proven = time.Now()
		}
		out, more := &adminv1.WatchEventsResponse{}, false
		id.Time = time.Now().UnixNano()
		if err := look(withIdentity(ctx, id), f.ledger, "", func(v sight) (err error) { more, err = w.read(v, out); return err }); err != nil {
			return err
		}
		out.Cursor = w.at.ID() + "@" + w.life
		if err := cmp.Or(to.Send(out), rest()); err != nil || !more && !req.GetFollow() {
			return err
		}
		if err = ctx.Err(); !more {
			err = f.await(ctx, w.at)
		}
		if err != nil {
			return err
		}
	}
}

func (f *feed) count(subject string, n int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.total+n > maxFollowers || f.followers[subject]+n > maxOwnFollowers {
		return meta.Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_CURSOR,
			"a node allows %d event readers for each login, and %d in total: stop one, or use another node", maxOwnFollowers, maxFollowers)
	}
	f.total += n
	if f.followers[subject] += n; f.followers[subject] == 0 {
		delete(f.followers, subject)
	}
	return nil
}

// await returns when there may be more to tell, or a beat is due.
func (f *feed) await(ctx context.Context, at meta.EventCursor) error {
	var waiter sync.WaitGroup
	defer waiter.Wait()
	beat, end := context.WithTimeout(ctx, feedBeat)
	defer end()
	waiter.Go(func() {
		defer end()
		select {
		case <-beat.Done():
		case <-time.After(feedPause):
			_ = f.applied(beat, at.Index+1) // the next look tells of a state that has closed
		}
	})
	select {
	case <-f.draining:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE, "this node is shutting down: continue after %s on another node", at.ID())
	case <-beat.Done():
		return ctx.Err()
	}
}

// read fills in the next message, and says whether the view has more.
func (w *watch) read(v sight, out *adminv1.WatchEventsResponse) (bool, error) {
	trimmed, until, err := v.Followers().Trimmed()
	system, unread := v.System()
	if err := cmp.Or(err, unread); err != nil {
		return false, err
	}
	life := lifeOf(system)
	undone := w.life != "" && w.life != life
	if w.life = life; undone && w.at.Index > v.Index() {
		w.at = meta.EndOf(v.Index())
	}
	switch {
	case v.Stale():
		return false, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "this node has no quorum, so it cannot list recent changes")
	case w.at.Index > v.Index():
		return false, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_CURSOR, "after: got %s, and the log ends at %d: is the position from another cluster?", w.at.ID(), v.Index())
	case !w.begun && w.GetAfter() != "":
		w.at = meta.EndOf(v.Index())
	case w.begun && trimmed.Compare(w.at) > 0:
		out.Gap = &adminv1.Gap{Cause: "trimmed", Time: wallTime(until)}
	}
	for _, name := range w.GetRepositories() { // an empty answer would pass for an all-clear
		if !strings.Contains(name, "*") && !v.rights.Allows(policy.Pull, name) {
			return false, v.may(policy.Pull, name)
		}
	}
	from := w.at
	events, more, err := v.Events(from, pageBound)
	if w.begun, w.at = true, meta.EndOf(v.Index()); more {
		w.at = events[len(events)-1].EventCursor
	}
	for i, e := range events {
		// A reader who comes to a restore from beyond the last event that it kept has seen what was undone.
		if e.GetAction() == metav1.Action_ACTION_RESTORE_CLUSTER && i == 0 && from.Index > 0 {
			out.Gap = cmp.Or(out.GetGap(), &adminv1.Gap{Cause: "restored", Time: wallTime(e.GetWallTime())})
		}
		if name := e.GetRepository(); w.actions[meta.ContentAction(e.GetAction())] && v.rights.Allows(policy.Pull, name) &&
			(len(w.GetRepositories()) == 0 || policy.Covers(w.GetRepositories(), name)) {
			out.Events = append(out.Events, changeOf(e, v.rights))
		}
	}
	if undone {
		out.Gap = cmp.Or(out.GetGap(), &adminv1.Gap{Cause: "restored", Time: wallTime(v.WallTime())})
	}
	return more, err
}

func changeOf(e meta.EventItem, rights policy.Rights) *adminv1.Change {
	c := &adminv1.Change{
		Id: e.ID(), Time: wallTime(e.GetWallTime()), Action: meta.ContentAction(e.GetAction()), Repository: e.GetRepository(), Tag: e.GetTag(),
		MediaType: e.GetMediaType(), Size: e.GetSize(), User: e.GetActor(), Host: e.GetHost(), UserAgent: e.GetUserAgent(), RequestId: e.GetRequestId(),
		Findings: e.GetFindings(),
	}
	if len(e.GetBefore()) > 0 {
		c.Digest = meta.Digest(e.GetBefore()).String()
	}
	if len(e.GetAfter()) > 0 {
		c.Digest, c.Before = meta.Digest(e.GetAfter()).String(), c.GetDigest()
	}
	if e.GetAction() == metav1.Action_ACTION_MOUNT_BLOB && rights.Allows(policy.Pull, e.GetSubject()) {
		c.FromRepository = e.GetSubject()
	}
	return c
}
