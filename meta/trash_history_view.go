package meta

import (
	"encoding/hex"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// History reads tag history and the trash. It is valid until its View is closed.
type History struct{ v *View }

// History returns the tag history of the view.
func (v *View) History() History { return History{v} }

// Kept returns KIND_UNSUPPORTED until the cluster version supports tag history.
func (h History) Kept() error { return needsHistory(h.v.system) }

func needsHistory(system *metav1.System) error { return needsVersion(version6, system) }

// now returns the time against which deadlines are compared: cluster time without the jumps made by restores.
func (v *View) now() int64 { return v.ClusterTime() - v.system.GetSkipped() }

// WallTimeOf converts a deadline to a wall time in Unix nanoseconds. The result is for display only.
func (v *View) WallTimeOf(deadline int64) int64 { return v.WallTime() + deadline - v.now() }

// Value is the current or a former value of a tag.
type Value struct {
	Life
	// Tag is empty for a manifest that was deleted without a tag.
	Tag string
	// Key identifies the row, for paging and for EmptyTrash.
	Key []byte
	*metav1.FormerValue
}

// Claims reports whether the value has ended and still protects its image from garbage collection.
func (v Value) Claims() bool { return hasClaim(v.FormerValue) }

// Words returns, for display, how the value ended and why its claim was released. Each is empty until that has happened.
func (v Value) Words() (ending, released string) {
	word := func(name string) string {
		_, name, _ = strings.Cut(strings.TrimSuffix(name, "UNSPECIFIED"), "_")
		return strings.ReplaceAll(strings.ToLower(name), "_", " ")
	}
	cause := v.GetEnding()
	if cause == metav1.Ending_ENDING_MOVED && v.GetRun() != 0 { // a replaced image
		cause = metav1.Ending_ENDING_RETENTION
	}
	return word(cause.String()), word(v.GetRelease().String())
}

// Point is a point in the past: a log index or, if that is 0, a wall time in Unix nanoseconds. The zero value means none.
type Point struct {
	Index    uint64
	WallTime int64
}

// Before reports whether p is earlier than the stamp.
func (p Point) Before(s *metav1.Stamp) bool {
	if p.Index > 0 {
		return p.Index < s.GetIndex()
	}
	return p.WallTime < s.GetWallTime()
}

// Life returns the current Life of a repository. If there is none, it returns the last Life that had begun at the given
// point, with its row, provided that the caller was and still is its admin. Otherwise it returns KIND_UNKNOWN.
func (h History) Life(id policy.Identity, repository string, at Point) (l Life, former *metav1.FormerLife, err error) {
	l = h.v.life(repository)
	if h.active(repository) {
		return l, nil, h.v.err
	}
	if l.Created == 0 {
		h.v.scan(livesPrefix(repository), nil, func(k, _ []byte) bool {
			if candidate, _ := cutLife(k[1:]); at == (Point{}) || !at.Before(h.v.formerLife(candidate).GetCreated()) {
				l = candidate
			}
			return true
		})
	}
	rights, err := h.v.Access().Rights(id)
	if err != nil {
		return l, nil, err
	}
	return l, h.v.formerLife(l), h.v.Access().checkCanSeeDeleted(id, rights, l)
}

// Stands reports whether a pattern matches a repository that the caller may push to and that existed at the given point,
// and matches no repository that the caller can see was deleted since. The zero Point places no limit on either.
func (h History) Stands(id policy.Identity, pattern string, at Point) (stands bool, err error) {
	rights, err := h.v.Access().Rights(id)
	if err != nil {
		return false, err
	}
	begin, _, _ := strings.Cut(pattern, "*")
	h.v.scan(append(prefixKey(nil, rangeRepository), begin...), nil, func(k, _ []byte) bool {
		if name, _ := cutName(k[1:]); policy.Covers([]string{pattern}, name) && rights.Allows(policy.Push, name) {
			row := h.v.repository(name)
			stands = !row.GetDeleting() && (at == Point{} || !at.Before(row.GetCreated()))
		}
		return !stands
	})
	h.v.scan(append(prefixKey(nil, rangeLife), begin...), nil, func(k, _ []byte) bool {
		if l, _ := cutLife(k[1:]); stands && policy.Covers([]string{pattern}, l.Repository) && at.Before(h.v.formerLife(l).GetDeleted()) {
			stands = h.v.Access().checkCanSeeDeleted(id, rights, l) != nil
		}
		return stands
	})
	return stands, h.v.err
}

// Lives lists at most n lives that have history, of repositories whose names start with prefix, starting after the given
// Life. It does not check permissions.
func (h History) Lives(prefix string, after Life, n int) (lives []Life, err error) {
	low := append(prefixKey(nil, rangeHistory), prefix...)
	for high := prefixEnd(low); len(lives) < n; lives = append(lives, after) {
		if after != (Life{}) {
			low = []byte(max(string(low), string(prefixEnd(after.key(rangeHistory, "")))))
		}
		if string(low) >= string(high) {
			break
		}
		key := h.v.first(low, high)
		if key == nil {
			break
		}
		after, _ = cutLife(key[1:])
	}
	return lives, h.v.err
}

// Values lists at most n history entries of a tag, newest first, starting after the given key. If tag is empty, it lists
// the entries of all tags, sorted by tag.
func (h History) Values(l Life, tag string, after []byte, n int) (values []Value, more bool, err error) {
	prefix := l.key(rangeHistory, "")
	if tag != "" {
		prefix = addName(prefix, tag)
	}
	return list(&h.v.rows, prefix, after, n, func(rest, value []byte) (Value, bool) {
		v := valueAt(slices.Concat(prefix, rest))
		return v, h.v.decode(rest, value, v.FormerValue)
	})
}

// End returns a key that sorts after all history entries of l, for use with Values.
func (l Life) End() []byte { return append(l.key(rangeHistory, ""), 0xff) }

// LifeOf returns the Life that a Value.Key belongs to. ok is false if key is not such a key.
func LifeOf(key []byte) (l Life, ok bool) {
	if len(key) == 0 {
		return l, false
	}
	l, _ = cutLife(key[1:])
	return l, strings.HasPrefix(string(key), string(l.key(rangeHistory, "")))
}

// Of returns a page of at most n values of a tag, newest first, starting with the current value. token is the next of the
// previous page, and next is empty on the last page. The error is KIND_UNKNOWN if the Life never had the tag.
func (h History) Of(l Life, tag, token string, n int) (values []Value, next string, err error) {
	const positionSize = 12
	position, err := hex.DecodeString(token)
	if err != nil || (token != "" && len(position) != positionSize) || n < 1 {
		return nil, "", invalid(metav1.Noun_NOUN_CURSOR,
			"page: got %q and a size of %d, expected what the page before gave, and at least 1", clip(token), n)
	}
	if row := h.v.tag(l.Repository, tag); row != nil && token == "" && h.v.life(l.Repository) == l {
		values = append(values, Value{Life: l, Tag: tag, Key: make([]byte, positionSize), FormerValue: h.v.valueOf(l.Repository, row)})
	}
	former, more, err := h.Values(l, tag, append(addName(l.key(rangeHistory, ""), tag), position...), n-len(values))
	values = append(values, former...)
	if err == nil && len(values) == 0 && token == "" {
		return nil, "", unknown(metav1.Noun_NOUN_TAG, "tag %s: has no history in repository %s", clip(tag), clip(l.Repository))
	}
	if more {
		key := values[len(values)-1].Key
		next = hex.EncodeToString(key[len(key)-positionSize:])
	}
	return values, next, err
}

// live returns a manifest of the repository into which values of l are restored, or nil. That repository is l itself or,
// if the name was reused, the repository that has it now.
func (h History) live(l Life, d Digest) *metav1.Manifest {
	if h.v.life(l.Repository) != l && !h.active(l.Repository) {
		return nil
	}
	return h.v.manifest(l.Repository, d)
}

// Restorable reports whether the value's image is claimed by it or is still in the repository.
func (h History) Restorable(v Value) bool {
	return v.Claims() || h.live(v.Life, Digest(v.GetDigest())) != nil
}

// Now returns the current digest of the value's tag. For a value without a tag, it returns the value's own digest if that
// manifest is in the repository. Otherwise it returns "".
func (h History) Now(v Value) Digest {
	d := Digest(v.GetDigest())
	if v.Tag != "" {
		d = Digest(h.v.tag(v.Repository, v.Tag).GetDigest())
	}
	if h.live(v.Life, d) == nil {
		return ""
	}
	return d
}

// Remains returns a message that explains why a permanently deleted manifest still exists, or "" if it does not.
func (h History) Remains(repository string, d Digest) (reason string, err error) {
	if row := h.v.manifest(repository, d); row != nil {
		reason = h.v.Access().keepReason(repository, d, row)
	} else if h.v.held(h.v.life(repository), d) != nil {
		reason = "an index in the trash references it"
	}
	return reason, h.v.err
}
