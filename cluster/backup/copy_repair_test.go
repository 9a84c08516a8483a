package backup

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

func TestADamagedOlderSnapshotDoesNotStopCopying(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		c.store.Change(c.rows()[0].GetName()+chunkName(0), flipLastByte)
		time.Sleep(time.Minute)
		c.check(c.CopySnapshots(t.Context(), c.rows()))
	})
}

func TestRepairKeepsAnIntactSegmentOfAnotherHistory(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		name := c.archiveWrite(1)
		c.expectCurrent()
		c.second.Change(name, func(body []byte) []byte {
			segment, err := decodeSegment(name, body)
			c.check(err)
			segment.Life = "another"
			encoder, err := newSegmentEncoder()
			c.check(err)
			body, err = encoder.encode(segment)
			c.check(err)
			return body
		})
		c.check(c.Repair(t.Context(), c.rows(), c.at.Index))
		if err := c.copyObject(t.Context(), name); !errors.Is(err, ErrAltered) {
			t.Errorf("copyObject = %v, want ErrAltered", err)
		}
	})
}

// lockedArchive ignores deletions, as the archive in a replica with object lock does.
type lockedArchive struct{ blobs.Archive }

func (lockedArchive) Delete(context.Context, ...string) error { return nil }

func TestANewSnapshotSupersedesDamagedCopiesThatAreLocked(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		c.To = lockedArchive{c.second}
		segment := c.archiveWrite(1)
		c.expectCurrent()
		for _, name := range []string{segment, c.at.Snapshot + manifestName} {
			c.second.Change(name, func(body []byte) []byte { return body[:10] })
		}
		if err := c.Repair(t.Context(), c.rows(), c.at.Index); err == nil {
			t.Error("Repair has reported a success")
		}
		time.Sleep(time.Minute)
		c.check(errors.Join(c.CopySnapshots(t.Context(), c.rows()), c.CopyOlderLog(t.Context(), c.at)))
	})
}
