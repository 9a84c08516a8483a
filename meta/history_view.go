package meta

import (
	"encoding/hex"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// History answers what tags named once, and what of it is held. It is valid as long as its View.
type History struct{ v *View }

// History is the view's.
func (v *View) History() History { return History{v} }

// Kept refuses while the cluster's version has no history.
func (h History) Kept() error { return noHistory(h.v.system) }

func noHistory(system *metav1.System) error { return needsVersion(versionOfHistory, system) }

// now is what deadlines are compared with.
func (v *View) now() int64 { return v.ClusterTime() - v.system.GetSkipped() }

// WallTimeOf tells when a deadline will be reached, in Unix nanoseconds; for showing only.
func (v *View) WallTimeOf(deadline int64) int64 { return v.WallTime() + deadline - v.now() }

// Value is what a tag names or named.
type Value struct {
	Life
	// Tag is empty for a manifest that was deleted without one.
	Tag string
	// Key names the row, for paging and for EmptyTrash.
	Key []byte
	*metav1.FormerValue
}

// Claims says whether the value has ended and keeps its image from garbage collection.
func (v Value) Claims() bool { return claims(v.FormerValue) }

// Words say for people how the value ended and why it is released; each is empty until then.
func (v Value) Words() (ending, released string) {
	word := func(name string) string {
		_, name, _ = strings.Cut(strings.TrimSuffix(name, "UNSPECIFIED"), "_")
		return strings.ReplaceAll(strings.ToLower(name), "_", " ")
	}
	how := v.GetEnding()
	if how == metav1.Ending_ENDING_MOVED && v.GetRun() != 0 { // a replaced image
		how = metav1.Ending_ENDING_RETENTION
	}
	return word(how.String()), word(v.GetRelease().String())
}

// Point is a moment of the past: a log index, or else a wall time in Unix nanoseconds. Zero is none.
type Point struct {
	Index    uint64
	WallTime int64
}

// Before says whether what has this stamp was still to come.
func (p Point) Before(s *metav1.Stamp) bool {
	if p.Index > 0 {
		return p.Index < s.GetIndex()
	}
	return p.WallTime < s.GetWallTime()
}

// Life answers the life of a repository that a caller may know: the present one. Where there is none, it is the last that had
// begun at the moment, with its row, and only for who was its admin. Else it is unknown.
func (h History) Life(id policy.Identity, repository string, at Point) (l Life, former *metav1.FormerLife, err error) {
	if l = h.v.life(repository); h.active(repository) {
		return l, nil, h.v.err
	}
	if l.Created == 0 {
		h.v.scan(livesPrefix(repository), nil, func(k, _ []byte) bool {
			if one, _ := cutLife(k[1:]); at == (Point{}) || !at.Before(h.v.formerLife(one).GetCreated()) {
				l = one
			}
			return true
		})
	}
	rights, err := h.v.Access().Rights(id)
	if err != nil {
		return l, nil, err
	}
	return l, h.v.formerLife(l), h.v.Access().mayKnow(id, rights, l)
}

// Stands says whether a pattern names a repository that the caller may push to and that was there at the moment, and none
// that the caller knows to be deleted since. Without a moment every one counts.
func (h History) Stands(id policy.Identity, pattern string, at Point) (stands bool, err error) {
	rights, err := h.v.Access().Rights(id)
	if err != nil {
		return false, err
	}
	begin, _, _ := strings.Cut(pattern, "*")
	h.v.scan(append(oneRow(nil, rangeRepository), begin...), nil, func(k, _ []byte) bool {
		if name, _ := cutName(k[1:]); policy.Covers([]string{pattern}, name) && rights.Allows(policy.Push, name) {
			row := h.v.repository(name)
			stands = !row.GetDeleting() && (at == Point{} || !at.Before(row.GetCreated()))
		}
		return !stands
	})
	h.v.scan(append(oneRow(nil, rangeLife), begin...), nil, func(k, _ []byte) bool {
		if l, _ := cutLife(k[1:]); stands && policy.Covers([]string{pattern}, l.Repository) && at.Before(h.v.formerLife(l).GetDeleted()) {
			stands = h.v.Access().mayKnow(id, rights, l) != nil
		}
		return stands
	})
	return stands, h.v.err
}

// Lives lists at most n lives that have history, above after, of the repositories whose names begin with prefix. It does not
// ask who may know them.
func (h History) Lives(prefix string, after Life, n int) (lives []Life, err error) {
	low := append(oneRow(nil, rangeHistory), prefix...)
	for high := beyond(low); len(lives) < n; lives = append(lives, after) {
		if after != (Life{}) {
			low = beyond(after.key(rangeHistory, ""))
		}
		key := h.v.first(low, high)
		if key == nil {
			break
		}
		after, _ = cutLife(key[1:])
	}
	return lives, h.v.err
}

// Values lists at most n values that have ended, above the one with the key after: of a tag, newest first, or without one of
// all tags in their order.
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

// End is a key above those of all its values, for Values.
func (l Life) End() []byte { return append(l.key(rangeHistory, ""), 0xff) }

// LifeOf answers the life of the value with this Key; ok is false for what is no such key.
func LifeOf(key []byte) (l Life, ok bool) {
	if len(key) == 0 {
		return l, false
	}
	l, _ = cutLife(key[1:])
	return l, strings.HasPrefix(string(key), string(l.key(rangeHistory, "")))
}

// Of is a page of at most n values of a tag, newest first, beginning with the present one. token is the next of the page
// before; next is empty on the last. A tag that this life never had is unknown.
func (h History) Of(l Life, tag, token string, n int) (values []Value, next string, err error) {
	const placeSize = 12
	place, err := hex.DecodeString(token)
	if err != nil || token != "" && len(place) != placeSize || n < 1 {
		return nil, "", invalid(metav1.Noun_NOUN_CURSOR, "page: got %q and a size of %d, expected what the page before gave, and at least 1", clip(token), n)
	}
	if row := h.v.tag(l.Repository, tag); row != nil && token == "" && h.v.life(l.Repository) == l {
		values = append(values, Value{Life: l, Tag: tag, Key: make([]byte, placeSize), FormerValue: h.v.valueOf(l.Repository, row)})
	}
	former, more, err := h.Values(l, tag, append(addName(l.key(rangeHistory, ""), tag), place...), n-len(values))
	if values = append(values, former...); err == nil && len(values) == 0 && token == "" {
		return nil, "", unknown(metav1.Noun_NOUN_TAG, "tag %s: has no history in repository %s", clip(tag), clip(l.Repository))
	}
	if more {
		key := values[len(values)-1].Key
		next = hex.EncodeToString(key[len(key)-placeSize:])
	}
	return values, next, err
}

// live returns a manifest of the repository into which values of l are restored: l itself, or the one that has its name now.
func (h History) live(l Life, d Digest) *metav1.Manifest {
	if h.v.life(l.Repository) != l && !h.active(l.Repository) {
		return nil
	}
	return h.v.manifest(l.Repository, d)
}

// Restorable says whether the value's image is held for it, or still there.
func (h History) Restorable(v Value) bool {
	return v.Claims() || h.live(v.Life, Digest(v.GetDigest())) != nil
}

// Now answers what stands in the value's place: the digest of its tag, or without one its own if that is there.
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

// Remains says for people why a manifest that was to go for ever has not; empty if it has.
func (h History) Remains(repository string, d Digest) (why string, err error) {
	if row := h.v.manifest(repository, d); row != nil {
		why = h.v.keeper(repository, d, row, h.v.now())
	} else if h.v.held(h.v.life(repository), d) != nil {
		why = "an index in the trash references it"
	}
	return why, h.v.err
}
