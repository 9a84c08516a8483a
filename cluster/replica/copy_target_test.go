package replica

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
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

func TestAnUnreadableCopyInTheReplicaIsRarelyReplaced(t *testing.T) {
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
		time.Sleep(15 * time.Minute)
		if writes.Load() != 2 {
			t.Errorf("the layer was written %d times in 15 minutes, want 2", writes.Load())
		}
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

func TestAPullReplacesAnUnreadableRegionalCopyOnlyFromAnIntactOne(t *testing.T) {
	withRegions(t, testTransit, "eu1 us1 ap1", func(t *testing.T, c *testRegions) {
		c.addAll()
		l := c.pushTo(10, "eu", "us", "ap")
		writes := c.regions["ap"].failReads()
		c.regions["eu"].failReads()
		c.regions["us"].failReads()
		if c.pull("ap1", l, 0, l.Size) == nil {
			t.Fatal("the pull succeeded without a readable copy")
		}
		time.Sleep(3 * untilCopied)
		c.regions["eu"].blobs.Set()
		c.regions["us"].blobs.Set()
		c.expectIn("eu us", l)
		for range 2 {
			check(t, c.pull("ap1", l, 0, l.Size))
			time.Sleep(time.Minute)
		}
		if writes.Load() != 1 {
			t.Errorf("the layer was written %d times, want 1", writes.Load())
		}
	})
}

// badSector is a store with one unreadable key.
type badSector struct {
	blobs.Store
	key *atomic.Pointer[string]
}

func (s badSector) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if bad := s.key.Load(); bad != nil && *bad == key {
		return nil, syscall.EIO
	}
	return s.Store.Open(ctx, key, offset, length)
}

func TestAnUnreadableKeyLeavesTheQueueAfterARepairingPush(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *testCluster) {
		var bad atomic.Pointer[string]
		c.primary.adapt = func(s *Store) { s.Blobs = badSector{s.Blobs, &bad} }
		c.leadIdle(meta.SealVersion, time.Hour)
		c.stop()
		l := c.push(10)
		bad.Store(&l.Key)
		c.lead()
		time.Sleep(time.Minute)
		c.expectProblem(l.Digest)

		note := &metav1.NoteScrub{Findings: []*metav1.ScrubFinding{{
			Digest: l.packed(), Store: primaryName, Key: l.Key, Fault: metav1.ScrubFault_SCRUB_FAULT_ERROR, Unreadable: true,
		}}}
		c.do(&metav1.Command{Kind: &metav1.Command_NoteScrub{NoteScrub: note}})
		c.pushLayer(l)
		c.expectComplete(time.Minute)
	})
}
