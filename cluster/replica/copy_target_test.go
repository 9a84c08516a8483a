package replica

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

// failReads makes all layers unreadable, and returns the number of layers that are written afterwards.
func (s *testStore) failReads() *atomic.Int64 {
	s.blobs.Set(blobstest.Fault{Action: "open", Before: errors.New("the object is archived")})
	var writes atomic.Int64
	s.set(func() {
		s.beforePut = func(_ context.Context, _ string, content io.Reader) (io.Reader, error) {
			writes.Add(1)
			return content, nil
		}
	})
	return &writes
}

func TestAnUnreadableCopyInTheReplicaIsReplacedOnce(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		writes := c.replica.failReads()
		l := c.push(10)
		time.Sleep(3 * untilCopied)
		if writes.Load() != 1 {
			t.Errorf("the layer was written %d times, want 1", writes.Load())
		}
		c.expectProblem(l.Digest)
		c.replica.blobs.Set()
		c.expectComplete(time.Minute)
	})
}

func TestAnUnreadableCopyInARegionIsReplacedOnce(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1 ap1", func(t *testing.T, c *testRegions) {
		c.addAll()
		writes := c.regions["ap"].failReads()
		l := c.pushTo(10, "eu", "us")
		time.Sleep(3 * untilCopied)
		if writes.Load() != 1 {
			t.Errorf("the layer was written %d times, want 1", writes.Load())
		}
		check(t, c.pull("ap1", l, 0, l.Size))
		c.regions["ap"].blobs.Set()
		time.Sleep(time.Minute)
		c.expectIn("ap", l)
	})
}
