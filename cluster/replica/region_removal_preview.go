package replica

import (
	"bytes"
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Before command version 12, the last step of its scan ends a removal. If a layer that lacks copies is deleted just before that
// step, nothing can copy it for the backups. Deletions can also make any step the last one. So the leader previews the whole scan
// until no layer lacks copies, then compares the deleted layers, and only then proposes steps (REGION-8).

// scanPreview is the state of one removal's preview.
type scanPreview struct {
	// isBlocked is true while the preview waits for copies of the layer after cursor.
	isBlocked bool
	cursor    []byte
	// allowedAt is the scan's position when its latest step was allowed. It is nil while a preview is due.
	allowedAt []byte
}

// covers reports whether the latest preview holds for the next step. The loss of a copy restarts the scan, so a scan that has not
// advanced needs another preview. A restart during the first step cannot be seen, so the second step needs one too.
// If deletions hide a later restart, the preview before the last step finds the loss.
func (p *scanPreview) covers(row *metav1.RegionStore) bool {
	return len(p.allowedAt) > 0 && bytes.Compare(row.GetScannedThrough(), p.allowedAt) > 0
}

// previewScan reports whether all live layers of a draining store have enough other copies. A blocked preview first continues from
// its cursor, so that waiting is cheap. It then starts again, because earlier layers may have lost copies during the wait.
func (r *Regions) previewScan(ctx context.Context, source RegionStore, p *scanPreview) (bool, error) {
	if p.isBlocked {
		if err := r.continuePreview(ctx, source.Region, p); err != nil || p.isBlocked {
			return false, err
		}
	}
	if err := r.recoverUnrecorded(ctx, source); err != nil { // The preview must include the lost layers that it recovers.
		return false, err
	}
	p.cursor = nil
	err := r.continuePreview(ctx, source.Region, p)
	return err == nil && !p.isBlocked, err
}

// continuePreview advances a preview to the next layer that lacks copies, or to the end.
func (r *Regions) continuePreview(ctx context.Context, region string, p *scanPreview) error {
	for {
		var through []byte
		var more bool
		err := r.localView(ctx, func(v *meta.View) error {
			through, more = v.PreviewRegionScan(region, p.cursor)
			return errors.Join(v.Err(), context.Cause(ctx))
		})
		if err != nil {
			return err
		}
		if !more || through == nil {
			p.isBlocked = more
			return nil
		}
		p.cursor = through
		health.Progress(ctx)
	}
}
