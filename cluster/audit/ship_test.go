package audit

import (
	"context"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAPostponedCleanupIsNoFailure(t *testing.T) {
	withFixture(t, func(f *fixture) {
		gone := f.open("gone")
		gone.Record(pull("gone"))
		f.removeNode("gone")
		f.run(gone)
		f.propose(&metav1.Command{Kind: &metav1.Command_KeepAudit{KeepAudit: &metav1.KeepAudit{Keep: int64(10 * day)}}})
		time.Sleep(12 * day)
		attempts := 0
		trail := f.open("solo", func(c *Config) {
			c.Owns = func(context.Context) error {
				attempts++
				return job.ErrPostponed
			}
		})
		for range 2 {
			if err := trail.shipper.sweepFormerNodes(f.Context(), objectname.AuditPrefix+"solo/", clusterView{}); err != nil {
				f.Error(err)
			}
		}
		if attempts != 2 {
			f.Errorf("%d sweeps found expired segments, want both", attempts)
		}
	})
}
