package mirror

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// manifestAndTime returns a tag's manifest and its push time, which is estimated if the source does not report one. It
// reads from this cluster, which by now has the image in either direction.
func (p *pair) manifestAndTime(ctx context.Context, r route, from tagValue) (transfer.Manifest, *metav1.PushTime, error) {
	m, err := p.local.Manifest(ctx, r.local, from.digest)
	if err != nil || from.pushed != nil {
		return m, from.pushed, err
	}
	pushed, err := transfer.EstimatePushTime(ctx, p.local, r.local, m)
	return m, pushed, err
}

// syncPushTime corrects the push time of a tag that names the same image on both sides. The times differ if the target was seeded in
// another way, or if the tag has moved away and back since the last copy.
func (p *pair) syncPushTime(ctx context.Context, r route, tag string, from, to tagValue) error {
	if !to.writable || meta.SubjectOfTag(tag) != "" || !improves(from, to) {
		return nil
	}
	m, pushed, err := p.manifestAndTime(ctx, r, from)
	if err == nil && pushed.GetBasis() != metav1.PushBasis_PUSH_BASIS_UNKNOWN {
		err = p.target.setTag(ctx, r.to, tag, m, to, p.targetProvenance(r, from), pushed)
	}
	if transfer.Passing(err) {
		return err
	}
	return nil // the tag itself is in sync, so a freeze or a protection at the target is not a failure
}

// improves reports whether the source's push time may replace the target's. A recorded time is replaced only by another recorded
// time, and not by one that came back through a ring of mirrors.
func improves(from, to tagValue) bool {
	switch {
	case from.pushed == nil:
		return to.pushed.GetBasis() == metav1.PushBasis_PUSH_BASIS_UNKNOWN
	case from.pushed.GetBasis() == metav1.PushBasis_PUSH_BASIS_UNKNOWN, proto.Equal(from.pushed, to.pushed):
		return false
	case to.pushed.GetBasis() != metav1.PushBasis_PUSH_BASIS_RECORDED:
		return true
	}
	return from.pushed.GetBasis() == metav1.PushBasis_PUSH_BASIS_RECORDED && (!from.written.GetRelayed() || isLater(from, to))
}
