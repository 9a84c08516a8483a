package replica

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
)

// read reads a layer from an offset on. It returns an error if the bytes are wrong.
func read(ctx context.Context, from blobs.Source, l testLayer, offset int64) error {
	in, err := from.Open(ctx, l.Key, offset, l.Size-offset)
	if err != nil {
		return err
	}
	got, err := io.ReadAll(in)
	if err == nil && !bytes.Equal(got, l.content[offset:]) {
		err = errors.New("wrong bytes")
	}
	return errors.Join(err, in.Close())
}

func TestReadsFallBackAndRepair(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		missing, damaged, truncated, large := c.push(10), c.push(10), c.push(3*smallLayer), c.push(3*smallLayer)
		onlyStat, imported := c.push(10), c.importInPlace(newLayer(10))
		c.lead()
		c.expectComplete(untilCopied)
		c.notOwner.Store(true)
		check(t, errors.Join(c.primary.Delete(t.Context(), missing.Key), c.imported.Delete(t.Context(), meta.ReplicaKey(imported.Key))))
		c.damage(c.primary, damaged)
		c.damage(c.primary, large)
		c.write(c.primary.Store, truncated.Key, truncated.content[:2*smallLayer])
		c.write(c.primary.Store, onlyStat.Key, nil)

		store := c.node.Fallback(c.primary.blobs)
		if err := read(t.Context(), store, large, 0); !errors.Is(err, blobs.ErrCorrupt) {
			t.Errorf("first read of a large damaged layer: %v, want ErrCorrupt", err)
		}
		layers := []testLayer{missing, damaged, truncated, large}
		for _, l := range layers {
			check(t, errors.Join(read(t.Context(), store, l, 0), read(t.Context(), store, l, 5)))
		}
		check(t, read(t.Context(), c.node.FallbackSource(importedName, c.imported), imported, 0))
		if size, err := store.Stat(t.Context(), onlyStat.Key); err != nil || size != onlyStat.Size {
			t.Errorf("Stat of a truncated layer = %d, %v, want %d", size, err, onlyStat.Size)
		}

		for _, owned := range []bool{false, true} {
			c.notOwner.Store(!owned)
			time.Sleep(repairRetry + time.Second)
			for _, l := range append(layers, onlyStat) {
				if c.primary.has(l.Layer) != owned {
					t.Errorf("the primary store is owned: %v, and %s is repaired: %v", owned, l.Key, !owned)
				}
			}
		}
	})
}

func TestTheAdviceForABlockedRepairNamesTheOwnershipOfThePrimaryStore(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		l := c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		c.notOwner.Store(true)
		check(t, c.primary.Delete(t.Context(), l.Key))
		check(t, read(t.Context(), c.node.Fallback(c.primary.blobs), l, 0))
		time.Sleep(time.Minute)
		var advice []string
		for _, job := range c.jobs.Status(t.Context()) {
			for _, problem := range job.Problems {
				if strings.Contains(problem.Message, "the primary store is not repaired") {
					advice = append(advice, problem.Advice)
				}
			}
		}
		if len(advice) != 1 || !strings.Contains(advice[0], "pontoon gc status") {
			t.Errorf("got the advice %q, expected the command that shows the owner", advice)
		}
	})
}

// brokenStreams is a store whose streams break off after 5 bytes.
type brokenStreams struct{ blobs.Store }

func (s brokenStreams) Open(ctx context.Context, key string, offset, _ int64) (io.ReadCloser, error) {
	in, err := s.Store.Open(ctx, key, offset, 5)
	return io.NopCloser(io.MultiReader(in, iotest.ErrReader(blobs.ErrUnavailable))), err
}

func TestReadsFallBackIfThePrimaryStoreIsDown(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		l := c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		check(t, read(t.Context(), c.node.Fallback(brokenStreams{c.primary.blobs}), l, 1))
		store, hung := c.node.Fallback(c.primary.blobs), make(chan struct{})
		for _, fault := range []blobstest.Fault{{Before: blobs.ErrUnavailable}, {Before: errors.New("no such bucket")}, {Wait: hung}} {
			fault.Action = "open"
			c.primary.blobs.Set(fault)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			check(t, read(ctx, store, l, 0))
			cancel()
		}
		// A layer that only a slow primary store has is still served.
		time.AfterFunc(2*hedgeDelay, func() { close(hung) })
		check(t, read(t.Context(), store, c.push(10), 0))
	})
}

// Callers mark a layer as lost after ErrNotFound or ErrCorrupt.
func TestALayerIsReportedMissingOnlyIfBothStoresLackIt(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		l, large := c.push(10), c.push(2*smallLayer)
		c.lead()
		c.expectComplete(untilCopied)
		c.stop()
		store := c.node.Fallback(c.primary.blobs)
		expect := func(l testLayer, want error) {
			t.Helper()
			if err := read(t.Context(), store, l, 0); !errors.Is(err, want) || isDamage(err) != isDamage(want) {
				t.Errorf("read = %v, want %v", err, want)
			}
		}
		check(t, c.primary.Delete(t.Context(), l.Key))
		c.replica.blobs.Set(blobstest.Fault{Action: "open", Before: errors.New("access denied")}, blobstest.Fault{Action: "stat", Before: blobs.ErrUnavailable})
		expect(l, blobs.ErrUnavailable)
		if _, err := store.Stat(t.Context(), l.Key); isDamage(err) {
			t.Errorf("Stat = %v while the replica is down", err)
		}
		c.replica.blobs.Set()
		c.damage(c.replica, l)
		expect(l, blobs.ErrNotFound)
		if err := c.node.Repair(t.Context(), l.Layer); !errors.Is(err, ErrNoCopy) {
			t.Errorf("Repair = %v, want ErrNoCopy", err)
		}

		c.damage(c.replica, large)
		c.primary.blobs.Set(blobstest.Fault{Action: "open", Before: blobs.ErrUnavailable})
		expect(large, blobs.ErrUnavailable)
	})
}

func TestALayerThatIsDamagedInBothStoresIsMarkedLost(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		l := c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		c.damage(c.primary, l)
		c.damage(c.replica, l)
		err := read(t.Context(), c.node.Fallback(c.primary.blobs), l, 0)
		time.Sleep(time.Second)
		if !errors.Is(err, blobs.ErrCorrupt) || !c.isLost(l) {
			t.Errorf("read = %v, lost = %v, want ErrCorrupt and a lost layer", err, c.isLost(l))
		}
	})
}

func TestTheNewestDamagedKeyIsAlwaysRemembered(t *testing.T) {
	var d damagedKeys
	for i := range maxDamagedKeys + 10 {
		key := strconv.Itoa(i)
		if d.add(damagedLayer{Layer: paced.Layer{Key: key}}); !d.has(key) {
			t.Fatalf("key %s is not remembered", key)
		}
	}
	if n := len(d.all()); n != maxDamagedKeys {
		t.Errorf("%d keys are remembered, want %d", n, maxDamagedKeys)
	}
}

// presigning is a store that signs URLs without contacting its server, as S3 does.
type presigning struct{ blobs.Store }

func (presigning) Presign(_ context.Context, key string, _ time.Duration) (string, error) {
	return "https://store.test/" + key, nil
}

func TestOnlyAReadableLayerIsRedirected(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		intact, missing := c.push(10), c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		expect := func(l testLayer, redirected bool) {
			t.Helper()
			if _, err := c.node.Fallback(presigning{c.primary.blobs}).Presign(t.Context(), l.Key, time.Minute); (err == nil) != redirected {
				t.Errorf("Presign = %v, want a redirect: %v", err, redirected)
			}
		}
		check(t, c.primary.Delete(t.Context(), missing.Key))
		expect(intact, true)
		expect(missing, false)
		time.Sleep(repairRetry + time.Second)
		expect(missing, true)
		c.primary.blobs.Set(blobstest.Fault{Action: "open", Before: blobs.ErrUnavailable})
		expect(intact, false)
	})
}
