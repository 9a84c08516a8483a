package replica

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/meta"
)

func TestExistingNewAndImportedLayersAreCopied(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		layers := append(c.pushMany(pageSize+20), c.importInPlace(newLayer(10)))
		c.lead()
		c.expectComplete(2 * untilCopied)
		layers = append(layers, c.push(smallLayer), c.importInPlace(newLayer(10)))
		c.expectComplete(untilCopied)
		c.expectCopies(true, layers...)
	})
}

// REPLICA-1
func TestCompleteStopsBeforeALayerThatIsNotCopied(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		stuck := c.push(10)
		c.replica.rejectPuts(stuck.Key)
		later := c.push(10)
		for range 2 {
			time.Sleep(untilCopied)
			if s := c.checkClaim(); s.Complete.Index != stuck.index-1 || s.Pending != 1 {
				t.Errorf("status = %+v, want complete up to %d", s, stuck.index-1)
			}
			c.expectProblem(stuck.Digest)
			c.lead()
		}
		c.expectCopies(true, later)
		c.replica.acceptPuts()
		c.expectComplete(2 * untilCopied)
	})
}

// REPLICA-1
func TestCompleteWaitsForTheLogAndForIntactCopies(t *testing.T) {
	for name, fault := range map[string]func(*testStore){
		"the log is not copied": func(s *testStore) { s.archive.Set(blobstest.Fault{Action: "put", Before: blobs.ErrUnavailable}) },
		"the store alters layers": func(s *testStore) {
			s.beforePut = func(_ context.Context, _ string, r io.Reader) (io.Reader, error) {
				content, err := io.ReadAll(r)
				return bytes.NewReader(make([]byte, len(content))), err
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *testCluster) {
				c.lead()
				c.expectComplete(untilCopied)
				c.replica.set(func() { fault(c.replica) })
				l := c.push(10)
				time.Sleep(untilCopied)
				if s := c.checkClaim(); s.Complete.Index >= l.index || len(s.Problems) == 0 {
					t.Errorf("status = %+v, want a problem before index %d", s, l.index)
				}
				c.replica.archive.Set()
				c.replica.acceptPuts()
				c.expectComplete(3 * untilCopied)
			})
		})
	}
}

// REPLICA-1: the state before the stuck layer needs a layer that the primary store deleted before it was copied.
func TestCompleteSkipsStatesWhoseLayersAreGone(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		c.replica.rejectPuts()
		gone, stuck := c.push(10), c.push(10)
		c.collect(gone)
		c.replica.rejectPuts(stuck.Key)
		time.Sleep(2 * untilCopied)
		if s := c.checkClaim(); s.Complete.Index != gone.index-1 || s.Pending != 1 {
			t.Errorf("status = %+v, want complete up to %d", s, gone.index-1)
		}
	})
}

func TestAComparisonDoesNotMistakeNewLayersForMissingOnes(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		c.replica.rejectPuts()
		l := c.push(10)
		time.Sleep(testBackupInterval + testKeepFor + untilCopied)
		if s := c.checkClaim(); s.Complete.Index != l.index-1 {
			t.Errorf("status = %+v, want complete up to %d", s, l.index-1)
		}
	})
}

func TestAComparisonRestoresDeletedAndTruncatedCopies(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		deleted, truncated, imported := c.push(10), c.push(10), c.importInPlace(newLayer(10))
		c.lead()
		c.expectComplete(untilCopied)
		check(t, c.replica.Delete(t.Context(), deleted.Key, meta.ReplicaKey(imported.Key)))
		c.write(c.replica.Store, truncated.Key, []byte("x"))
		c.replica.rejectPuts()
		time.Sleep(testBackupInterval + testKeepFor + untilCopied)
		if s := c.status(); s.Complete.Index != 0 || s.Pending != 3 {
			t.Errorf("status = %+v, want 3 missing layers and no complete moment", s)
		}
		c.replica.acceptPuts()
		c.expectComplete(3 * untilCopied)
	})
}

func TestAnEmptiedReplicaIsFilledAgain(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		l := c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		c.replica.empty(t)
		c.push(10)
		for range 20 {
			c.checkClaim()
			time.Sleep(pollInterval)
		}
		c.expectComplete(untilCopied)
		c.expectCopies(true, l)
	})
}

// An operator may copy the replica to another bucket with a sync tool, and configure that bucket later.
func TestAnOlderCopyOfTheReplicaIsComparedFirst(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		old, _, err := ReadMarker(t.Context(), c.replica)
		check(t, err)
		time.Sleep(testBackupInterval + testKeepFor + untilCopied) // The periodic comparison has just run.
		l := c.push(10)
		c.expectComplete(untilCopied)
		c.stop()
		_, version, err := ReadMarker(t.Context(), c.replica)
		check(t, err)
		_, err = old.Write(t.Context(), c.replica, version)
		check(t, err)
		check(t, c.replica.Delete(t.Context(), l.Key))
		c.lead()
		c.expectComplete(untilCopied)
	})
}

func TestALayerThatIsDamagedBeforeItsCopyIsMarkedLost(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		c.notOwner.Store(true) // The bucket is missing or emptied, so the layer may be intact elsewhere.
		l := c.push(10)
		c.damage(c.primary, l)
		time.Sleep(untilCopied)
		if s := c.checkClaim(); c.isLost(l) || s.Complete.Index >= l.index {
			t.Errorf("lost = %v, status = %+v, want the layer to stay queued", c.isLost(l), s)
		}
		c.notOwner.Store(false)
		c.expectComplete(3 * untilCopied)
		if _, err := c.replica.Stat(t.Context(), l.Key); !c.isLost(l) || err == nil {
			t.Errorf("lost = %v, Stat in the replica = %v, want a lost layer without a copy", c.isLost(l), err)
		}
	})
}

// REPLICA-5. The fallback store is the only part of the package that a push calls.
func TestAHungReplicaDelaysNoPush(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		hung := make(chan struct{})
		c.replica.blobs.Set(blobstest.Fault{Action: "open", Wait: hung}, blobstest.Fault{Action: "stat", Wait: hung})
		c.pushMany(2 * copyWorkers)
		time.Sleep(untilCopied)
		began, store, l := time.Now(), c.node.Fallback(c.primary.blobs), c.push(10)
		if _, err := store.Stat(t.Context(), l.Key); err != nil {
			t.Error(err)
		}
		if _, err := store.Stat(t.Context(), "e0/upload/piece"); err == nil {
			t.Error("a missing piece of an upload was found")
		}
		if waited := time.Since(began); waited != 0 {
			t.Errorf("the push waited %v of simulated time", waited)
		}
		close(hung)
		c.expectComplete(untilCopied)
	})
}

func TestAShortOutageDoesNotCancelRunningCopies(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		slow := make(chan struct{})
		c.replica.set(func() { c.replica.markerErr = blobs.ErrUnavailable })
		c.replica.blobs.Set(blobstest.Fault{Action: "open", Wait: slow})
		c.push(10)
		time.Sleep(2 * untilCopied)
		if n := c.replica.blobs.Calls("open"); n != 1 {
			t.Errorf("the copy was started %d times", n)
		}
		close(slow)
		c.replica.set(func() { c.replica.markerErr = nil })
		c.expectComplete(untilCopied)
	})
}

func TestEverySnapshotAndTheAuditLogAreCopied(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		const audit = objectname.AuditPrefix + "c0/n1/segment"
		check(t, c.primary.Archive().Put(t.Context(), audit, []byte("records")))
		c.lead()
		c.expectComplete(testBackupInterval + untilCopied)
		stored, err := backup.List(t.Context(), c.replica.Archive(), "c0")
		if err != nil || len(stored) != 2 {
			t.Errorf("the replica has the snapshots %v, %v, want 2", stored, err)
		}
		_, err = c.replica.Archive().Get(t.Context(), audit)
		check(t, err)
	})
}

func TestAnIdleClusterOnlyReadsAndWritesTheMarker(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		c.replica.blobs.Set()
		c.replica.archive.Set()
		c.replica.markerCalls.Store(0)
		index, _ := c.state.Applied()
		time.Sleep(heartbeatInterval + untilCopied)
		synctest.Wait()
		after, _ := c.state.Applied()
		other := c.replica.blobs.Calls("list") + c.replica.blobs.Calls("open") + c.replica.archive.Calls("any")
		if marker := c.replica.markerCalls.Load(); marker > 6 || other > 0 || after != index {
			t.Errorf("%d requests for markers, %d other requests and %d commands", marker, other, after-index)
		}
	})
}
