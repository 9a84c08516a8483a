package meta

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// contentActions are the actions that change what can be pulled, or what is known about it.
var contentActions = actionNames{
	metav1.Action_ACTION_PUSH_MANIFEST:      "manifest.push",
	metav1.Action_ACTION_DELETE_MANIFEST:    "manifest.delete",
	metav1.Action_ACTION_PUT_TAG:            "tag.push",
	metav1.Action_ACTION_DELETE_TAG:         "tag.delete",
	metav1.Action_ACTION_PUSH_BLOB:          "blob.push",
	metav1.Action_ACTION_MOUNT_BLOB:         "blob.mount",
	metav1.Action_ACTION_DELETE_BLOB:        "blob.delete",
	metav1.Action_ACTION_CREATE_REPOSITORY:  "repository.create",
	metav1.Action_ACTION_DELETE_REPOSITORY:  "repository.delete",
	metav1.Action_ACTION_RESTORE_REPOSITORY: "repository.restore",
	metav1.Action_ACTION_RENAME_REPOSITORY:  "repository.rename",
	metav1.Action_ACTION_NEW_FINDINGS:       "finding.new",
}

// ContentAction returns the name, such as "tag.push", of an action that changes what can be pulled or what is known about
// it. It returns "" for any other action.
func ContentAction(a metav1.Action) string { return contentActions[a] }

// ContentActions returns the names of all content actions, sorted.
func ContentActions() []string { return slices.Sorted(maps.Values(contentActions)) }

// SelectActions returns the set of content actions that words select. Each word is an action's name, or a noun such as
// "tag" for all of its actions. No words select all actions. The error is KIND_INVALID.
func SelectActions(words []string) (map[string]bool, error) {
	all, selected := ContentActions(), map[string]bool{}
	if len(words) == 0 {
		words = all
	}
	for _, word := range words {
		known := false
		for _, name := range all {
			if name == word || strings.HasPrefix(name, word+".") {
				selected[name], known = true, true
			}
		}
		if !known {
			return nil, invalid(metav1.Noun_NOUN_UNSPECIFIED, "action: got %.80q, expected one of %s", word, strings.Join(all, ", "))
		}
	}
	return selected, nil
}

// ClientText sanitizes a request header for an envelope: printable ASCII and at most 255 bytes, because each event stores
// a copy.
func ClientText(header string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, header[:min(len(header), 255)])
}

// addContentDetails adds the details that event consumers need, because they may read the event after the content was
// deleted.
func (t *change) addContentDetails(e *metav1.Event) {
	if t.system.GetVersion() < version7 || ContentAction(e.GetAction()) == "" {
		return
	}
	e.Host, e.UserAgent, e.Cause = t.env.GetHost(), t.env.GetUserAgent(), t.explicitCause()
	switch d := Digest(e.GetAfter()); e.GetAction() {
	case metav1.Action_ACTION_PUT_TAG:
		t.withManifest(t.manifest(e.GetRepository(), d), e)
	case metav1.Action_ACTION_DELETE_TAG:
		e.Cached = t.system.GetVersion() >= version11 && isCached(t.repository(e.GetRepository()))
	case metav1.Action_ACTION_PUSH_BLOB, metav1.Action_ACTION_MOUNT_BLOB:
		e.Size = t.blob(d).GetSize()
	}
}

// withManifest adds a manifest's media type and size to e, and returns e.
func (t *change) withManifest(row *metav1.Manifest, e *metav1.Event) *metav1.Event {
	if t.system.GetVersion() >= version7 {
		e.MediaType, e.Size = row.GetMediaType(), row.GetSize()
	}
	return e
}

// ID formats the position as INDEX.N, or as INDEX if it is after all events of that index.
func (c EventCursor) ID() string {
	if c.N == math.MaxUint32 {
		return fmt.Sprint(c.Index)
	}
	return fmt.Sprintf("%d.%d", c.Index, c.N)
}

// EndOf returns the position after all events of a log index.
func EndOf(index uint64) EventCursor { return EventCursor{index, math.MaxUint32} }

// ParseEventID parses the result of EventCursor.ID. The error is KIND_INVALID.
func ParseEventID(id string) (EventCursor, error) {
	first, second, hasNumber := strings.Cut(id, ".")
	index, err := strconv.ParseUint(first, 10, 64)
	n := uint64(math.MaxUint32)
	if hasNumber && err == nil {
		n, err = strconv.ParseUint(second, 10, 32)
	}
	if err != nil {
		return EventCursor{}, invalid(metav1.Noun_NOUN_CURSOR,
			"got %.80q, expected a log index such as 4711, or the id of an event such as 4711.2", id)
	}
	return EventCursor{index, uint32(n)}, nil
}
