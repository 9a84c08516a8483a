package notify

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// One view reads at most searchPages pages of searchPageSize rows. Pages are small because the first row usually matches.
const searchPages, searchPageSize = 128, 16

// restoreWait limits how long an event is held back while its repository is being restored. An interrupted restore may
// never finish.
const restoreWait = time.Minute

// search finds the next event to deliver to a webhook.
type search struct {
	// cursor and catchUp are the start position, and afterwards the position after the result. catchUp is nil unless the
	// search is walking tags in place of trimmed events.
	cursor  meta.EventCursor
	catchUp *metav1.CatchUp
	// notice is the result, or nil. If it is nil, end reports that there is nothing more to deliver for now.
	notice *metav1.Notice
	end    bool
	// read counts the events passed. trimmed reports that this search started a catch-up.
	read    int
	trimmed bool
}

func (s *search) next(v *meta.View, h *hook) error {
	trimmed, _, err := v.Followers().Trimmed()
	for i := 0; i < searchPages && err == nil && s.notice == nil && !s.end; i++ {
		switch {
		case s.catchUp != nil:
			err = s.searchTags(v, h)
		case trimmed.Compare(s.cursor) > 0:
			s.catchUp, s.trimmed = &metav1.CatchUp{Through: cursorOf(trimmed), Repository: h.repositoryPrefix()}, true
		default:
			err = s.searchEvents(v, h)
		}
	}
	return err
}

func (s *search) searchEvents(v *meta.View, h *hook) error {
	page, more, err := v.Events(s.cursor, searchPageSize)
	for i, e := range page {
		if more && i > 0 && i == len(page)-1 { // leave the last event for the next page, where its successor is known
			break
		}
		action := meta.WebhookAction(e.GetAction())
		s.end = h.shouldDeliver(action, e.Event) && awaitsRestore(v, e)
		if s.end {
			return err
		}
		s.cursor, s.read = e.EventCursor, s.read+1
		coveredByTagPush := i+1 < len(page) && isSamePush(e, page[i+1]) && h.subscribes("tag.push", page[i+1].GetMediaType())
		if coveredByTagPush || !h.shouldDeliver(action, e.Event) {
			continue
		}
		s.notice = &metav1.Notice{Id: e.ID(), Action: action, Event: e.Event}
		return err
	}
	s.end = !more
	if s.end {
		s.cursor = meta.EndOf(v.Index())
	}
	return err
}

// awaitsRestore reports whether the event's repository is still being restored, so that a receiver could not pull the
// image yet.
func awaitsRestore(v *meta.View, e meta.EventItem) bool {
	return time.Since(time.Unix(0, e.GetWallTime())) < restoreWait && v.Restoring(e.GetRepository())
}

// isSamePush reports whether a and b are the manifest and tag events of one push by tag. Receivers expect a single event
// for both.
func isSamePush(a, b meta.EventItem) bool {
	return a.GetAction() == metav1.Action_ACTION_PUSH_MANIFEST && b.GetAction() == metav1.Action_ACTION_PUT_TAG && a.Index == b.Index &&
		a.GetRequestId() == b.GetRequestId() && a.GetRepository() == b.GetRepository() && bytes.Equal(a.GetAfter(), b.GetAfter())
}

// repositoryPrefix returns the literal prefix of the webhook's repository pattern.
func (h *hook) repositoryPrefix() string {
	prefix, _, _ := strings.Cut(h.row.GetRepositories(), "*")
	return prefix
}

// searchTags finds the next tag whose last update was trimmed before it was delivered (NOTIFY-3). It skips tags that were
// updated later, because their events are still in the log.
func (s *search) searchTags(v *meta.View, h *hook) error {
	position := s.catchUp
	if prefix := h.repositoryPrefix(); position.GetRepository() < prefix { // an update has narrowed the pattern
		position.Repository, position.Tag = prefix, ""
	}
	if position.GetRepository() == "" || !covers(h.row, position.GetRepository()) {
		return s.nextRepository(v, h)
	}
	page, more, err := v.Tags(position.GetRepository(), position.GetTag(), searchPageSize)
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return err
	}
	for _, tag := range page {
		position.Tag = tag.Name
		if meta.EndOf(tag.GetRevision()).Compare(s.cursor) <= 0 || tag.GetRevision() > position.GetThrough().GetIndex() {
			continue
		}
		if s.notice, err = h.catchUpNotice(v, position.GetRepository(), tag, nil); err != nil || s.notice != nil {
			return err
		}
	}
	if more {
		return nil
	}
	return s.nextRepository(v, h)
}

// catchUpNotice returns a notice with the tag's current digest, or nil if the webhook does not subscribe to it. before is
// the digest that the receiver has for the tag, or nil if that is unknown.
func (h *hook) catchUpNotice(v *meta.View, repository string, tag meta.TagItem, before []byte) (*metav1.Notice, error) {
	row, err := v.Manifest(repository, meta.Digest(tag.GetDigest()))
	e := &metav1.Event{
		Repository: repository, Tag: tag.Name, After: tag.GetDigest(), MediaType: row.GetMediaType(), Size: row.GetSize(),
		WallTime: tag.GetPushed().GetWallTime(), Actor: tag.GetPushed().GetActor(),
	}
	if tag.GetRestored() {
		e.Cause, e.Before = meta.CauseRestore, before
	}
	if err != nil || !h.shouldDeliver("tag.push", e) {
		return nil, err
	}
	id := fmt.Sprintf("%d-%.8x", tag.GetRevision(), sha256.Sum256([]byte(repository+":"+tag.Name)))
	return &metav1.Notice{Id: id, Action: "tag.push", Event: e, CatchUp: true}, nil
}

func (s *search) nextRepository(v *meta.View, h *hook) error {
	names, _, err := v.Repositories(s.catchUp.GetRepository(), 1)
	if through := s.catchUp.GetThrough(); len(names) == 0 || !strings.HasPrefix(names[0], h.repositoryPrefix()) {
		s.cursor = meta.EventCursor{Index: through.GetIndex(), N: through.GetN()}
		s.catchUp = nil
		s.read = reportAfter // forces a progress report
	} else {
		s.catchUp.Repository, s.catchUp.Tag = names[0], ""
	}
	return err
}
