package gc

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// activePushes keeps the first layers of a push that takes longer than the grace period.
type activePushes struct {
	// repositories have an open upload, or have committed one within the grace period. The map is read again at the cluster time expires.
	repositories map[string]bool
	expires      int64
}

// exclude returns found without the blobs that an active push may reference.
func (a *activePushes) exclude(ctx context.Context, c *Collector, found []meta.UnneededBlob) (rest []meta.UnneededBlob, err error) {
	if len(found) == 0 {
		return nil, nil
	}
	err = c.view(ctx, func(v *meta.View) error {
		for _, b := range found {
			awaiting, err := v.AwaitsManifest(b.Digest)
			if err == nil && len(awaiting) > 0 && v.ClusterTime() >= a.expires {
				err = a.read(v, c.limits.page)
			}
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(awaiting, func(repository string) bool { return a.repositories[repository] }) {
				rest = append(rest, b)
			}
		}
		return nil
	})
	return rest, err
}

func (a *activePushes) read(v *meta.View, page int) error {
	system, err := v.System()
	if err != nil {
		return err
	}
	now, settings := v.ClusterTime(), system.GetSettings()
	a.repositories, a.expires = map[string]bool{}, now+settings.GetGrace()/4
	for after := ""; ; {
		uploads, more, err := v.Uploads(after, page)
		for _, u := range uploads {
			after = u.ID
			lastStep := u.GetExpires() - settings.GetUploadLifetime()
			open := u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED && now < u.GetExpires()
			recent := u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_COMMITTED && now-lastStep < settings.GetGrace()
			if open || recent {
				a.repositories[u.GetRepository()] = true
			}
		}
		if err != nil || !more {
			return err
		}
	}
}
