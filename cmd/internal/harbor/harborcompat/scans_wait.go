package harborcompat

import (
	"context"
	"errors"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The Jenkins plugin requests an artifact once after its push. Without a scan result it waits for a webhook, which is sent for
// platforms but not for their index. That request therefore waits for the scan, like a pull that a policy delays.

// recentPush is the age after which an image's scan is not awaited, so that a backlog of scans does not slow down scripts.
const recentPush = 5 * time.Minute

var errScanPending = meta.Refuse(metav1.Kind_KIND_PENDING, metav1.Noun_NOUN_SCANNER, "the scan has not ended")

// readAfterScan calls read. If the route returns errScanPending, it waits without a View, and then reads whatever result there is.
func (c *call) readAfterScan(ctx context.Context) error {
	err := c.read(ctx)
	if !errors.Is(err, errScanPending) {
		return err
	}
	_ = c.waiting.Until(ctx, c.cfg.Ledger, err, func(v *meta.View) error { // the second read reports any error
		c.setView(v)
		return c.checkScanEnded()
	})
	c.waited = true
	return c.read(ctx)
}

// checkScanEnded returns errScanPending if the requested artifact was pushed recently, and its scan has not ended.
func (c *call) checkScanEnded() error {
	d, err := c.resolveReference()
	if err != nil {
		return err
	}
	row, err := c.view.Manifest(c.repository, d)
	if err != nil || time.Since(time.Unix(0, row.GetPushed().GetWallTime())) > recentPush {
		return err
	}
	_, status, err := c.readReports(d)
	if status == statusPending || status == statusRunning {
		return errScanPending
	}
	return err
}
