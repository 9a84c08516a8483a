package server

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/protection"
)

func TestDirectoriesOnOneFileSystemSurviveNoLoss(t *testing.T) {
	simulateNode(t, func(t *testing.T, r *registry) {
		time.Sleep(time.Minute)
		status, err := r.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range status.GetProtection().GetLosses() {
			if l.GetSurvivable() || !strings.Contains(l.GetDetail(), "file system") {
				t.Errorf("got %v", l)
			}
		}
	})
}

// inspectedDriver is a bucket with a fixed result of Inspect.
type inspectedDriver struct {
	bucket.Driver
	finding s3.Finding
	err     error
}

func (d inspectedDriver) Inspect(context.Context, time.Duration) ([]s3.Finding, error) {
	return []s3.Finding{d.finding}, d.err
}

func TestRulesThatCannotBeReadAreNeitherGoodNorBad(t *testing.T) {
	simulateNode(t, func(t *testing.T, r *registry) {
		for driver, want := range map[inspectedDriver]bool{
			{err: blobs.ErrUnavailable}: true, {finding: s3.Finding{RulesUnread: true}}: true, {finding: s3.Finding{Name: "unread"}}: false,
		} {
			p, err := r.checkRules(t.Context(), &bucket.Bucket{Driver: driver}, protection.Placement{})
			if err != nil || p.RulesUnread != want {
				t.Errorf("%+v: got %+v, %v", driver, p, err)
			}
		}
	})
}
