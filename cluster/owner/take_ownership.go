package owner

import (
	"cmp"
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Adoption is the plan for taking ownership of a store at an operator's request, which is the only way to take over
// another cluster's marker:
//
//	check the marker ─► search for every layer, unless none can be missing ─► write the marker at the checked version
//
// The conditional write proves that the previous owner has not raised the index since the check. Anything that it still
// deletes, however late, was marked for deletion at or below that index (GC-9). If the index is at or below this
// cluster's restore point, this cluster needs none of those keys. Otherwise, a delete that was in flight during the
// search may still remove a layer that the search found. The next pull, or `pontoon gc verify`, then detects it as lost
// (BLOB-7).
type Adoption struct {
	Seen MarkSeen
	// From is the cluster that owns the marker, or empty if there is no marker.
	From string
	// Needless is true if this cluster already owns the marker.
	Needless bool
	// Search is true if layers that this cluster needs may have been deleted, so the caller must search for them first.
	Search bool
}

// JudgeAdoption checks a request to take ownership from the cluster named by from, and returns the plan for it.
func (m *HeldMark) JudgeAdoption(ctx context.Context, from string, restored *metav1.Restored) (Adoption, error) {
	s, err := m.Look(ctx)
	if err != nil {
		return Adoption{}, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "take ownership: %s", err)
	}
	a := Adoption{Seen: s, From: s.Ownership.Cluster}
	if m.objects == nil || errors.Is(s.Held, blobs.ErrCorrupt) || errors.As(s.Held, new(*danglingError)) {
		return a, takeOwnershipError(s.Held)
	}
	switch err := CheckProtection(ctx, m.protector, s.version); {
	case err != nil:
		return a, takeOwnershipError(err)
	case !s.Missing && s.relation != foreign:
		a.Needless = s.relation == ours && s.Held == nil
		a.Search = s.Ownership.SweptThrough == unknownIndex || (errors.Is(s.Held, errRecovered) && s.Ownership.SweptThrough > 0)
		return a, nil
	case s.Missing && from != "":
		return a, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE,
			"take ownership: got the previous owner %s, but the store has no ownership marker: omit it to create a new marker",
			from).See("from")
	case !s.Missing && from == "":
		return a, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE,
			"take ownership: the store belongs to cluster %s: if that cluster is gone, or must never delete again, "+
				"run `pontoon gc take-ownership --from %s`",
			a.From, a.From)
	case from != a.From:
		return a, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE,
			"take ownership: got the previous owner %s, but the store belongs to cluster %s", from, a.From).See("from")
	}
	a.Search = mayBeSwept(s, restored)
	return a, nil
}

func takeOwnershipError(err error) error {
	if errors.Is(err, blobs.ErrUnavailable) {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "take ownership: %s", err)
	}
	return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_STORE, "take ownership: %s", err)
}

// mayBeSwept reports whether the current or a previous owner may have deleted layers that this cluster needs. Only one
// case is safe: this cluster was restored from the same incarnation of the owner, at or above the index up to which the
// owner has swept (GC-9).
func mayBeSwept(s MarkSeen, restored *metav1.Restored) bool {
	o := s.Ownership
	return s.Missing || o.Cluster != restored.GetClusterId() || o.Epoch != restored.GetEpoch() ||
		compareSweptIndex(o, restored.GetIncarnation(), restored.GetIndex()).unproven != ""
}

// Adopt takes ownership as planned by JudgeAdoption. floor is the index up to which this cluster itself may have swept.
// It is used only if there is no marker, or if the marker's index is unknown.
func (m *HeldMark) Adopt(ctx context.Context, a Adoption, floor uint64) (MarkSeen, error) {
	if a.Seen.Ownership.SweptThrough == unknownIndex {
		a.Seen.Ownership.SweptThrough = 0
	} else if !a.Seen.Missing {
		floor = 0
	}
	if errors.Is(m.protector.Protects(ctx, a.Seen.version), errOnceIgnored) {
		floor = max(floor, 1) // An index above 0 records that deleting has been allowed.
	}
	s, err := m.take(ctx, a.Seen, floor)
	switch {
	case err == nil:
		m.log.Warn("took ownership of the store: this cluster now deletes from it",
			"from", a.From, "swept_through", s.Ownership.SweptThrough)
		return s, nil
	case errors.Is(err, ErrNotOwner):
		return s, takeOwnershipError(err)
	case needsReread(err) && !errors.Is(err, blobs.ErrUnavailable):
		return s, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE,
			"take ownership: the ownership marker changed in the meantime, so cluster %s is still collecting garbage: "+
				"stop it, then try again", cmp.Or(a.From, "(unknown)"))
	}
	return s, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
		"take ownership: %s: the marker may or may not have been written; it is safe to try again", err)
}
