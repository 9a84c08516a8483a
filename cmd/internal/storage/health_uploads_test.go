package storage

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/cluster/replica"
)

func TestAFailedUploadCountsUntilAWriteSucceeds(t *testing.T) {
	for cause, counts := range map[error]bool{blobs.ErrUnavailable: true, context.DeadlineExceeded: true, context.Canceled: false} {
		synctest.Test(t, func(t *testing.T) {
			driver := mem.New(0)
			s := &Store{stack: stack{Blobs: driver}, Keys: driver, uploads: &uploadHealth{}}
			s.uploads.Observe(blobs.Call{Action: "close", UploadSize: 2 * retestSize, Took: stalledAfter, Err: cause})
			s.retestUploads(t.Context(), "e0") // It is smaller than the upload.
			time.Sleep(observationTTL)
			if err := s.uploads.problem(); (err != nil) != counts || rejectsWrites(replica.RegionStore{WriteErr: err}) {
				t.Errorf("%v: got %v", cause, err)
			}
			s.retestUploads(t.Context(), "e0")
			if err := s.uploads.problem(); err != nil {
				t.Errorf("after the recovery: %v", err)
			}
			for o := range driver.List(t.Context(), "", "") {
				t.Errorf("%s remains", o.Key)
			}
		})
	}
}

type rejectingKeys struct{}

func (rejectingKeys) PutKey(context.Context, string, int64, io.Reader) error { return blobs.ErrNoRoom }

func TestAFailedCopyCountsOnlyIfTheTargetRejectsLayers(t *testing.T) {
	driver := mem.New(0)
	for keys, counts := range map[blobs.KeyWriter]bool{driver: false, rejectingKeys{}: true} {
		s := &Store{stack: stack{Blobs: driver}, Keys: keys, uploads: &uploadHealth{}}
		s.uploads.copyFailed.Store(true)
		s.retestUploads(t.Context(), "e0")
		if err := s.uploads.problem(); (err != nil) != counts {
			t.Errorf("%T: got %v", keys, err)
		}
	}
}
