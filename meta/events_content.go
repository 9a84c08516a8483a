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

// contentActions change what can be pulled, or what is known of it.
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
	metav1.Action_ACTION_NEW_FINDINGS:       "finding.new",
}

// ContentAction is the name, such as tag.push, of an action that changes what can be pulled or is known of it; empty for any other.
func ContentAction(a metav1.Action) string { return contentActions[a] }

// ContentActions are all these names, sorted.
func ContentActions() []string { return slices.Sorted(maps.Values(contentActions)) }

// SelectActions answers the names that words mean: each is one, or a noun for all of its own. No word means all. The error is
// KIND_INVALID.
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

// ClientText is a header as an envelope carries it: printable ASCII, and short, since each event keeps a copy.
func ClientText(header string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, header[:min(len(header), 255)])
}

// describe adds what consumers need, who may read the event when the content is long gone.
func (t *change) describe(e *metav1.Event) {
	if t.system.GetVersion() < versionOfElsewhere || ContentAction(e.GetAction()) == "" {
		return
	}
	e.Host, e.UserAgent = t.env.GetHost(), t.env.GetUserAgent()
	switch d := Digest(e.GetAfter()); e.GetAction() {
	case metav1.Action_ACTION_PUT_TAG:
		t.about(t.manifest(e.GetRepository(), d), e)
	case metav1.Action_ACTION_PUSH_BLOB, metav1.Action_ACTION_MOUNT_BLOB:
		e.Size = t.blob(d).GetSize()
	}
}

// about gives an event the facts of a manifest.
func (t *change) about(row *metav1.Manifest, e *metav1.Event) *metav1.Event {
	if t.system.GetVersion() >= versionOfElsewhere {
		e.MediaType, e.Size = row.GetMediaType(), row.GetSize()
	}
	return e
}

// ID spells a place as INDEX.N; the one after all events of an index as INDEX.
func (c EventCursor) ID() string {
	if c.N == math.MaxUint32 {
		return fmt.Sprint(c.Index)
	}
	return fmt.Sprintf("%d.%d", c.Index, c.N)
}

// EndOf is the place after all events of a log index.
func EndOf(index uint64) EventCursor { return EventCursor{index, math.MaxUint32} }

// ParseEventID reads what EventCursor.ID spells. The error is KIND_INVALID.
func ParseEventID(id string) (EventCursor, error) {
	first, second, both := strings.Cut(id, ".")
	index, err := strconv.ParseUint(first, 10, 64)
	n := uint64(math.MaxUint32)
	if both && err == nil {
		n, err = strconv.ParseUint(second, 10, 32)
	}
	if err != nil {
		return EventCursor{}, invalid(metav1.Noun_NOUN_CURSOR, "got %.80q, expected a log index such as 4711, or the id of an event such as 4711.2", id)
	}
	return EventCursor{index, uint32(n)}, nil
}
