package gc

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// activePushes extends the grace period of layers and untagged manifests to the lifetime of an upload while their repository receives
// uploads, because a push that has sent or skipped them may still be running.
type activePushes struct {
	// repositories have an open upload, or have committed one within the grace period. The map is read again at the cluster time expires.
	repositories map[string]bool
	expires      int64
}

// withoutAwaited returns found without the rows that an active push may reference. awaiting returns the repositories of such pushes.
func withoutAwaited[Row any](
	ctx context.Context, c *Collector, a *activePushes, found []Row, awaiting func(*meta.View, Row) ([]string, error),
) (rest []Row, err error) {
	if len(found) == 0 {
		return nil, nil
	}
	err = c.view(ctx, func(v *meta.View) error {
		for _, row := range found {
			repositories, err := awaiting(v, row)
			if err == nil && len(repositories) > 0 && v.ClusterTime() >= a.expires {
				err = a.read(v, c.limits.page)
			}
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(repositories, func(repository string) bool { return a.repositories[repository] }) {
				rest = append(rest, row)
			}
		}
		return nil
	})
	return rest, err
}

func awaitingBlob(v *meta.View, b meta.UnneededBlob) ([]string, error) {
	return v.AwaitsManifest(b.Digest)
}

func awaitingManifest(v *meta.View, m meta.UntaggedManifest) ([]string, error) {
	system, err := v.System()
	if err != nil || v.ClusterTime()-m.Why.Confirmed >= system.GetSettings().GetUploadLifetime() {
		return nil, err
	}
	return []string{m.Repository}, nil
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
