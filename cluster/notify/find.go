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

// One view reads at most findPages pages of findPage rows. They are short, since mostly the first row is the one.
const findPages, findPage = 128, 16

// restoreWait bounds how long an event waits for its repository to be whole: a restore that was cut may never end.
const restoreWait = time.Minute

// find is a search for the next notice of a webhook.
type find struct {
	// at and walk are where it begins, and then the place after what it has found. walk is nil unless tags are walked.
	at   meta.EventCursor
	walk *metav1.CatchUp
	// notice is nil if none was found; end then says that there is none for now.
	notice *metav1.Notice
	end    bool
	// read counts events. trimmed says that a walk has begun.
	read    int
	trimmed bool
}

func (f *find) next(v *meta.View, h *hook) error {
	trimmed, _, err := v.Followers().Trimmed()
	for i := 0; i < findPages && err == nil && f.notice == nil && !f.end; i++ {
		switch {
		case f.walk != nil:
			err = f.amongTags(v, h)
		case trimmed.Compare(f.at) > 0:
			f.walk, f.trimmed = &metav1.CatchUp{Through: cursorOf(trimmed), Repository: h.beginning()}, true
		default:
			err = f.amongEvents(v, h)
		}
	}
	return err
}

func (f *find) amongEvents(v *meta.View, h *hook) error {
	page, more, err := v.Events(f.at, findPage)
	for i, e := range page {
		if more && i > 0 && i == len(page)-1 { // it begins the next page, where its successor is known
			break
		}
		action := meta.ContentAction(e.GetAction())
		if f.end = h.wants(action, e.Event) && early(v, e); f.end {
			return err
		}
		f.at, f.read = e.EventCursor, f.read+1
		if i+1 < len(page) && onePush(e, page[i+1]) && h.wants("tag.push", page[i+1].Event) || !h.wants(action, e.Event) {
			continue
		}
		f.notice = &metav1.Notice{Id: e.ID(), Action: action, Event: e.Event}
		return err
	}
	if f.end = !more; f.end {
		f.at = meta.EndOf(v.Index())
	}
	return err
}

// early says whether a receiver that pulls at once would not yet find what an event names.
func early(v *meta.View, e meta.EventItem) bool {
	return time.Since(time.Unix(0, e.GetWallTime())) < restoreWait && v.Restoring(e.GetRepository())
}

// onePush says whether two events are a new manifest and the tag that it was pushed by. Receivers expect one for both.
func onePush(a, b meta.EventItem) bool {
	return a.GetAction() == metav1.Action_ACTION_PUSH_MANIFEST && b.GetAction() == metav1.Action_ACTION_PUT_TAG && a.Index == b.Index &&
		a.GetRequestId() == b.GetRequestId() && a.GetRepository() == b.GetRepository() && bytes.Equal(a.GetAfter(), b.GetAfter())
}

// beginning is what the names of all its repositories begin with.
func (h *hook) beginning() string {
	prefix, _, _ := strings.Cut(h.row.GetRepositories(), "*")
	return prefix
}

// amongTags finds tags whose last write was trimmed unseen (NOTIFY-3). One that was written later has its event still to come.
func (f *find) amongTags(v *meta.View, h *hook) error {
	w := f.walk
	if w.GetRepository() == "" || !covers(h.row, w.GetRepository()) {
		return f.nextRepository(v, h)
	}
	page, more, err := v.Tags(w.GetRepository(), w.GetTag(), findPage)
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return err
	}
	for _, tag := range page {
		if w.Tag = tag.Name; meta.EndOf(tag.GetRevision()).Compare(f.at) <= 0 || tag.GetRevision() > w.GetThrough().GetIndex() {
			continue
		}
		if f.notice, err = h.ofTag(v, w.GetRepository(), tag); err != nil || f.notice != nil {
			return err
		}
	}
	if more {
		return nil
	}
	return f.nextRepository(v, h)
}

// ofTag tells what a tag names now; nil if the webhook does not want to know.
func (h *hook) ofTag(v *meta.View, repository string, tag meta.TagItem) (*metav1.Notice, error) {
	row, err := v.Manifest(repository, meta.Digest(tag.GetDigest()))
	e := &metav1.Event{
		Repository: repository, Tag: tag.Name, After: tag.GetDigest(), MediaType: row.GetMediaType(), Size: row.GetSize(),
		WallTime: tag.GetPushed().GetWallTime(), Actor: tag.GetPushed().GetActor(),
	}
	if err != nil || !h.wants("tag.push", e) {
		return nil, err
	}
	id := fmt.Sprintf("%d-%.8x", tag.GetRevision(), sha256.Sum256([]byte(repository+":"+tag.Name)))
	return &metav1.Notice{Id: id, Action: "tag.push", Event: e, CatchUp: true}, nil
}

func (f *find) nextRepository(v *meta.View, h *hook) error {
	names, _, err := v.Repositories(f.walk.GetRepository(), 1)
	if through := f.walk.GetThrough(); len(names) == 0 || !strings.HasPrefix(names[0], h.beginning()) {
		f.at, f.walk, f.read = meta.EventCursor{Index: through.GetIndex(), N: through.GetN()}, nil, tellAfter // worth a report
	} else {
		f.walk.Repository, f.walk.Tag = names[0], ""
	}
	return err
}
