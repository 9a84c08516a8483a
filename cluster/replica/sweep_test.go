package replica

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// snapshots returns the snapshots of a cluster in the replica.
func (c *testCluster) snapshots(clusterID string) []backup.Stored {
	stored, err := backup.List(c.t.Context(), c.replica.Archive(), clusterID)
	check(c.t, err)
	return stored
}

// REPLICA-2
func TestALayerIsDeletedOnlyAfterTheBackupsThatNeedIt(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		kept, deleted, notSwept := c.push(10), c.push(10), c.push(10)
		c.lead()
		c.expectComplete(testKeepFor + 30*time.Second)
		needed, _ := c.state.Applied()
		c.release(deleted, notSwept)
		time.Sleep(testBackupInterval + untilCopied)
		c.forget(deleted)
		time.Sleep(testKeepFor - testBackupInterval - 2*untilCopied) // A sweep has run since the primary store deleted the layer.
		c.checkRestorable(needed)
		for range untilExpired / testBackupInterval {
			time.Sleep(testBackupInterval)
			c.checkRestorable(c.snapshots("c0")[0].Index)
		}
		c.expectCopies(false, deleted)
		c.expectCopies(true, kept, notSwept)
		if oldest := c.snapshots("c0")[0].Index; oldest < needed {
			t.Errorf("the snapshot of index %d has not expired", oldest)
		}
	})
}

// REPLICA-2
func TestTheLastCompleteMomentNeverExpires(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		old := c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		c.replica.rejectPuts()
		stuck := c.push(10)
		c.damage(c.primary, stuck)
		c.wrongStore.Store(true)
		c.release(old, stuck) // The comparison does not wait for a released layer, so the sweep runs.
		time.Sleep(testBackupInterval + untilCopied)
		c.forget(old)
		time.Sleep(untilExpired)
		if s := c.checkClaim(); s.Complete.Index != stuck.index-1 {
			t.Errorf("status = %+v, want complete up to %d", s, stuck.index-1)
		}
	})
}

// REPLICA-2
func TestOnlyTheClustersOwnUnknownObjectsExpire(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.push(10)
		own, foreign := newLayer(1), newLayer(1)
		own.Key, foreign.Key = "e0/orphan/abn1n", "photos/2020/a"
		c.must(`raise_version {version: 12}`)
		c.must(`seal_batch {batch: "ab" through: 1}`)
		c.write(c.replica.Store, own.Key, own.content)
		c.write(c.replica.Store, foreign.Key, foreign.content)
		c.lead()
		time.Sleep(testKeepFor - time.Second)
		c.expectCopies(true, own)
		time.Sleep(untilExpired)
		c.expectCopies(false, own)
		c.expectCopies(true, foreign)
	})
}

func TestALayerThatIsImportedAgainDuringItsDeletionIsCopiedAgain(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.push(10)
		l := c.importInPlace(newLayer(10))
		c.lead()
		c.expectComplete(untilCopied)
		deleting, imported := make(chan struct{}), make(chan struct{})
		c.replica.set(func() {
			c.replica.afterDelete = func() { close(deleting); <-imported }
		})
		c.release(l)
		<-deleting
		// Simulate an import whose copy was found intact just before the deletion arrived.
		c.write(c.replica.Store, "imported/sha256/"+strings.TrimPrefix(l.Digest, "sha256:"), l.content)
		c.importInPlace(l)
		time.Sleep(untilCopied)
		check(t, c.replica.Delete(t.Context(), "imported/sha256/"+strings.TrimPrefix(l.Digest, "sha256:")))
		close(imported)
		c.expectComplete(untilCopied)
	})
}

// REPLICA-3
func TestALargeDeletionWaitsForApproval(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		layers := c.pushMany(2 * smallDeletion)
		deleted := layers[:smallDeletion+1]
		c.lead()
		c.expectComplete(untilCopied)
		c.release(deleted...)
		time.Sleep(testBackupInterval + untilCopied)
		c.forget(deleted[:2]...) // The primary store deletes the layers in small parts.
		time.Sleep(untilExpired)
		c.forget(deleted[2:]...)
		c.lead()
		time.Sleep(untilCopied)
		held := c.status().Held
		var registry health.Registry
		_ = registry.Run(t.Context(), "job", false, func(ctx context.Context) error {
			health.Watch(ctx, c.node.jobProblem)
			if got := registry.Status(ctx)[0].Problems; len(got) != 1 || got[0].ID != "deletion-held" {
				t.Errorf("the job has the problems %+v", got)
			}
			return nil
		})
		if err := c.node.Check(t.Context()); held.Layers != int64(len(deleted)) || err == nil {
			t.Fatalf("held = %+v, Check = %v, want %d layers and an error", held, err, len(deleted))
		}
		c.checkRestorable(c.snapshots("c0")[0].Index)
		c.expectCopies(true, layers...)
		c.must(`approve_replica_deletions {through: %d}`, held.Through)
		c.expectComplete(untilCopied)
		c.expectCopies(false, deleted...)
		check(t, c.node.Check(t.Context()))
	})
}

// REPLICA-4
func TestNothingIsDeletedWithoutOwnership(t *testing.T) {
	for problem, lose := range map[string]func(c *testCluster){
		"nothing is deleted": func(c *testCluster) { c.notOwner.Store(true) },
		`belongs to cluster "other"`: func(c *testCluster) {
			m, version, err := ReadMarker(c.t.Context(), c.replica)
			check(c.t, err)
			m.Owner.Cluster = "other"
			_, err = m.Write(c.t.Context(), c.replica, version)
			check(c.t, err)
		},
		`is the primary store of cluster "restored"`: func(c *testCluster) {
			check(c.t, owner.MarkIn(c.replica, discard).Claim(c.t.Context(), "restored", "e1"))
		},
	} {
		t.Run(problem, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *testCluster) {
				layers := c.pushMany(2)
				c.lead()
				c.expectComplete(untilCopied)
				c.collect(layers[0])
				lose(c)
				time.Sleep(heartbeatInterval + untilCopied)
				later := c.push(10)
				time.Sleep(untilExpired)
				c.expectCopies(true, layers...)
				c.expectCopies(c.notOwner.Load(), later)
				c.expectProblem(problem)
			})
		})
	}
}

func TestStoresWithoutConditionalWrites(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.notOwner.Store(true) // Such a primary store has no ownership marker.
		c.replica.markerErr = blobs.ErrUnsupported
		l := c.push(10)
		c.lead()
		time.Sleep(untilCopied)
		c.expectProblem("needs a store with conditional writes")
		c.expectCopies(false, l)
		c.replica.set(func() { c.replica.markerErr = nil })
		c.expectComplete(3 * untilCopied)
	})
}

// REPLICA-4
func TestADrillDoesNotTakeTheReplica(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		drill := c.restore("drill", c.status().Complete.Index)
		drill.primary = newTestStore() // It owns a copy of the bucket.
		drill.lead()
		time.Sleep(untilCopied)
		drill.expectProblem("paused")
		drill.must(`resume_webhooks {}`)
		l := drill.push(10)
		time.Sleep(2 * takeoverAfter)
		drill.expectProblem("claim-replica")
		if drill.node.Claim(t.Context()) == nil {
			t.Fatal("a command took the replica of a running cluster")
		}
		c.push(10)
		c.expectComplete(untilCopied)

		c.stop()
		time.Sleep(takeoverAfter + 2*maxHeartbeatInterval)
		drill.expectProblem("claim-replica")
		drill.notOwner.Store(true)
		if drill.node.Claim(t.Context()) == nil {
			t.Error("a cluster that does not own its primary store took the replica")
		}
		drill.expectCopies(false, l)
	})
}

func TestRestoredClustersCompareTheReplicaAndExpireTheirPredecessors(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		kept := c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		point := c.status().Complete.Index
		abandoned := c.push(10)
		c.expectComplete(untilCopied)
		for _, id := range []string{"c1", "c2"} {
			c.stop()
			check(t, c.replica.Delete(t.Context(), kept.Key))
			c = c.restore(id, point)
			c.must(`resume_webhooks {}`)
			c.lead()
			time.Sleep(takeoverAfter)
			check(t, c.node.Claim(t.Context()))
			c.expectComplete(3 * untilCopied)
			point = c.status().Complete.Index
		}
		c.expectComplete(untilExpired)
		c.expectCopies(true, abandoned)
		c.must(`request_cycle {forget_epochs: "e0"}`)
		c.expectComplete(testKeepFor + untilExpired)
		c.expectCopies(false, abandoned)
		if left := append(c.snapshots("c0"), c.snapshots("c1")...); len(left) > 0 {
			t.Errorf("the predecessors' snapshots have not expired: %v", left)
		}
	})
}

func TestDiscardStopsQueueing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		c.stop()
		c.push(10)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
		defer cancel()
		check(t, New(Config{Ledger: c, Log: discard}).Discard(ctx))
		c.push(10)
		if s := c.status(); s.Pending != 0 {
			t.Errorf("status = %+v, want an empty queue", s)
		}
		c.expectProblem("has not updated the replica")
		c.lead()
		c.expectComplete(2 * untilCopied)
	})
}

func TestAPostponedSweepIsNoFailure(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.postponed.Store(true)
		c.push(10)
		deleted := c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		c.release(deleted)
		time.Sleep(testBackupInterval + untilCopied)
		c.forget(deleted)
		c.expectComplete(untilExpired)
		c.expectCopies(true, deleted)
		for _, job := range c.jobs.Status(t.Context()) {
			if len(job.Problems) > 0 {
				t.Errorf("%s: %v", job.Name, job.Problems)
			}
		}
		c.postponed.Store(false)
		c.expectComplete(untilExpired)
		c.expectCopies(false, deleted)
	})
}

// REPLICA-2
func TestAJumpOfTheWallClockExpiresNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.push(10)
		c.lead()
		c.expectComplete(untilCopied)
		oldest := c.snapshots("c0")[0].Index
		for range 2 * untilExpired / untilCopied { // Cluster time passes at a tenth of the speed.
			c.mu.Lock()
			c.clock -= int64(untilCopied * 9 / 10)
			c.mu.Unlock()
			time.Sleep(untilCopied)
			c.push(10)
			index, _ := c.state.Applied()
			c.must(`open_backup {id: "%032d" place: %q}`, index, backup.PlaceArchive)
		}
		if all := c.snapshots("c0"); all[0].Index != oldest || len(all) < 3 {
			t.Errorf("got %d snapshots from index %d, want all from %d", len(all), all[0].Index, oldest)
		}
	})
}
