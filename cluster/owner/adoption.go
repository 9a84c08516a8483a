package owner

import (
	"cmp"
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Adoption is the taking of a mark that is not ours, as an operator asks for it: nothing else ever takes one.
//
//	judge ─► look for every layer, unless nothing can be gone ─► take, at the version that was judged
//
// Taking at that version means that the owner before has not raised the index since: what it deletes from then on, however
// late, was condemned up to the index that was judged (GC-9). Where that is at or below the point of our restore, none of
// it is ours. Where it is not, a delete that was on its way during the search may still take a layer that was found: its
// next pull finds it lost (BLOB-7), and so does `pontoon gc verify`.
type Adoption struct {
	Seen MarkSeen
	// From is who has the mark, empty when nobody has.
	From string
	// Needless: the mark is ours already.
	Needless bool
	// Search: layers that this cluster needs may have been swept, so they are looked for first.
	Search bool
}

// JudgeAdoption says what an adoption from the named cluster would do, or refuses it.
func (m *HeldMark) JudgeAdoption(ctx context.Context, from string, restored *metav1.Restored) (Adoption, error) {
	if err := m.Prove(ctx); err != nil {
		return Adoption{}, unadoptable(err)
	}
	s, err := m.Look(ctx)
	if err != nil {
		return Adoption{}, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "take ownership: %s", err)
	}
	a := Adoption{Seen: s, From: s.Ownership.Cluster}
	switch {
	case m.objects == nil || errors.Is(s.Held, blobs.ErrCorrupt):
		return a, unadoptable(s.Held)
	case !s.Missing && s.standing != stranger:
		a.Needless = s.standing == ours
		return a, nil
	case s.Missing && from != "":
		return a, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE,
			"take ownership: got --from %s, but the store has no ownership marker: omit --from to create a new marker", from)
	case !s.Missing && from == "":
		return a, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE,
			"take ownership: the store belongs to cluster %s: if that cluster is gone, or must never delete again, use --from %s", a.From, a.From)
	case from != a.From:
		return a, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE,
			"take ownership: got --from %s, but the store belongs to cluster %s", from, a.From)
	}
	a.Search = mayBeSwept(s, restored)
	return a, nil
}

func unadoptable(err error) error {
	if errors.Is(err, blobs.ErrUnavailable) {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "take ownership: %s", err)
	}
	return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_STORE, "take ownership: %s", err)
}

// mayBeSwept says whether layers that this cluster knows may have been deleted by who has the mark, or had it. Only one
// case is safe: restored from that very cluster, in that very life of it, to a point at or above all that it has swept (GC-9).
func mayBeSwept(s MarkSeen, restored *metav1.Restored) bool {
	o := s.Ownership
	return s.Missing || o.Cluster != restored.GetClusterId() || o.Epoch != restored.GetEpoch() ||
		below(o, restored.GetIncarnation(), restored.GetIndex()).unproven != ""
}

// Adopt carries out what was judged. floor is what this cluster itself may have swept, for a mark that is made anew.
func (m *HeldMark) Adopt(ctx context.Context, a Adoption, floor uint64) (MarkSeen, error) {
	if !a.Seen.Missing {
		floor = 0
	}
	s, err := m.take(ctx, a.Seen, floor)
	switch {
	case err == nil:
		m.log.Warn("took ownership of the store: this cluster now deletes from it", "from", a.From, "swept_through", s.Ownership.SweptThrough)
		return s, nil
	case errors.Is(err, ErrNotOwner):
		return s, unadoptable(err)
	case undecided(err) && !errors.Is(err, blobs.ErrUnavailable):
		return s, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE,
			"take ownership: the ownership marker changed in the meantime, so cluster %s is still collecting garbage: stop it, then try again", cmp.Or(a.From, "(unknown)"))
	}
	return s, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
		"take ownership: %s: the marker may or may not have been written; it is safe to try again", err)
}
