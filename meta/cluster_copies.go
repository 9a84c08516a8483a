package meta

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// MaxCopyRevocations limits System.copy_revocations. The latest revocations are kept.
const MaxCopyRevocations = 100

func (t *change) recordCopyRevocations(c *metav1.RecordCopyRevocations) (*metav1.Result, error) {
	return nil, t.mergeCopyRevocations(c.GetRevocations(), false)
}

// acceptCopyRevocations records that an operator has repeated the revocations, or accepted their loss.
func (t *change) acceptCopyRevocations(revocations []*metav1.CopyRevocation) error {
	if err := t.mergeCopyRevocations(revocations, true); err != nil {
		return err
	}
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RESUME_WEBHOOKS, Subject: "dismissed the revocations of copies"})
	return nil
}

// mergeCopyRevocations keeps the last revocation of each copy. An acceptance applies until the copy revokes access again.
func (t *change) mergeCopyRevocations(revocations []*metav1.CopyRevocation, accepted bool) error {
	if n := len(revocations); n > MaxCopyRevocations {
		return tooLarge(metav1.Noun_NOUN_CLUSTER, "revocations: got %d, at most %d are accepted", n, MaxCopyRevocations)
	}
	row := proto.CloneOf(t.system)
	all := row.GetCopyRevocations()
	for _, r := range revocations {
		if err := checkName(metav1.Noun_NOUN_CLUSTER, "cluster id", r.GetClusterId()); err != nil {
			return err
		}
		next := &metav1.CopyRevocation{ClusterId: r.GetClusterId(), WallTime: r.GetWallTime(), Accepted: accepted}
		i := slices.IndexFunc(all, func(known *metav1.CopyRevocation) bool { return known.GetClusterId() == r.GetClusterId() })
		switch {
		case i < 0:
			all = append(all, next)
		case r.GetWallTime() > all[i].GetWallTime(), accepted && r.GetWallTime() == all[i].GetWallTime():
			all[i] = next
		}
	}
	slices.SortStableFunc(all, func(a, b *metav1.CopyRevocation) int { return cmp.Compare(b.GetWallTime(), a.GetWallTime()) })
	row.CopyRevocations = all[:min(len(all), MaxCopyRevocations)]
	t.putSystem(row)
	return nil
}
