package verification

import (
	"context"
	"fmt"
	"time"
)

const (
	settingsAdvice = "correct the bucket's settings, and run `pontoon storage verify`"
	unreadAdvice   = "check that the bucket responds, and allow s3:GetLifecycleConfiguration (with gcs, storage.buckets.get)"
	hiddenAdvice   = "check that no rule deletes or archives blobs, and set backup.verify.lifecyclechecked"
	siteAdvice     = "use a store at another site, or set backup.verify.separatesites if these buckets are at different sites"
	// inspectInterval is the time between two inspections of a site's settings.
	inspectInterval = time.Hour
)

func verifySettings(ctx context.Context, a *attempt) (err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	a.inspected = time.Now()
	a.placement, err = a.site.Inspect(ctx)
	return err
}

func probeSettings(ctx context.Context, a *attempt) error {
	if time.Since(a.inspected) < inspectInterval && !a.placement.RulesUnread {
		return nil
	}
	if err := verifySettings(ctx, a); err != nil {
		return fmt.Errorf("%w: %w", errChanged, err)
	}
	return nil
}

// placementOf returns the last known placement of a site, which may be nil.
func (j *Job) placementOf(s *Site) Placement {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range j.checks {
		if c.site == s && !c.inspected.IsZero() {
			return c.placement
		}
	}
	return Placement{}
}
