package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
)

func (s *testStore) asDirectory(location string) *testStore {
	s.adapt = func(a *Store) {
		a.Location, a.Prepare = location, func(bool) error { return nil }
		a.DeleteObject = func(context.Context, string) error { s.markerDeleted.Store(true); return nil }
	}
	return s
}

// expectJobProblem checks that the replica's jobs report a problem with the text, or none if it is empty.
func (c *testCluster) expectJobProblem(text string) {
	c.t.Helper()
	var got string
	for _, job := range c.jobs.Status(c.t.Context()) {
		if job.Name != "backup" && len(job.Problems) > 0 {
			got += fmt.Sprint(job.Problems)
		}
	}
	if !strings.Contains(got, text) || (text == "" && got != "") {
		c.t.Fatalf("the jobs report %q, want %q", got, text)
	}
}

func (c *testCluster) replaceMarker(m Marker) {
	_, version, err := ReadMarker(c.t.Context(), c.replica)
	check(c.t, err)
	_, err = m.Write(c.t.Context(), c.replica, version)
	check(c.t, err)
}

// REPLICA-10
func TestADirectoryThatLostItsMarkerNeedsConfirmation(t *testing.T) {
	for name, mistake := range map[string]func(*testCluster){
		"emptied": func(c *testCluster) { c.replica.empty(c.t) },
		"damaged": func(c *testCluster) { c.replaceMarker(Marker{}) },
		"not mounted at the start": func(c *testCluster) {
			c.replica = newTestStore().asDirectory("mnt")
			c.lead()
		},
		"not mounted after an upgrade": func(c *testCluster) {
			c.stop()
			c.do(setReplica(strings.Repeat("a", 32)))
			c.replica = newTestStore().asDirectory("mnt")
			c.lead()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *testCluster) {
				c.replica.asDirectory("mnt")
				c.push(10)
				c.lead()
				c.expectComplete(untilCopied)
				mistake(c)
				time.Sleep(2 * untilCopied)
				c.expectJobProblem("claim-replica")
				l := c.push(10)
				time.Sleep(untilCopied)
				c.expectCopies(false, l)
				if name != "damaged" && c.node.CheckMounted(t.Context()) == nil {
					t.Error("layers may be marked as lost")
				}
				check(t, c.node.Claim(t.Context()))
				c.expectComplete(3 * untilCopied)
				c.expectJobProblem("")
			})
		})
	}
}

func TestAnotherDirectoryIsFilledWithoutConfirmation(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.push(10)
		for _, location := range []string{"first", "second"} {
			c.replica = newTestStore().asDirectory(location)
			c.lead()
			c.expectComplete(untilCopied)
		}
	})
}

func TestClaimDoesNotTakeAnotherClustersStore(t *testing.T) {
	withSwap(t, func(t *testing.T, f *swapFixture) {
		_, err := TakeMarker(t.Context(), f.replica, "standby", false)
		check(t, err)
		if f.node.Claim(t.Context()) == nil {
			t.Error("the replica was claimed after a failover")
		}
		check(t, owner.MarkIn(f.replica, discard).Claim(t.Context(), "other", "e1"))
		if err := f.node.Claim(t.Context()); !errors.Is(err, errIsPrimary) {
			t.Errorf("Claim = %v", err)
		}
	})
}

func TestClaimSucceedsIfTheLeaderWritesTheMarkerFirst(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.stop()
		cfg := c.node.cfg
		cfg.Replica = newTestStore().adapter()
		cfg.NotNewer = New(cfg).Claim // It runs between the read and the write of the marker.
		check(t, New(cfg).Claim(t.Context()))
	})
}

func TestClaimRepairsTwoPrimaryStores(t *testing.T) {
	withSwap(t, func(t *testing.T, f *swapFixture) {
		check(t, owner.MarkIn(f.replica, discard).Claim(t.Context(), "c0", "e0"))
		l := f.push(10) // It was pushed while the stores were exchanged.
		f.write(f.replica.Store, l.Key, l.content)
		check(t, f.primary.Delete(t.Context(), l.Key))
		for _, second := range []*testStore{f.primary, f.replica} { // still exchanged, or one store in both sections
			cfg := f.node.cfg
			cfg.Primary, cfg.Replica = f.replica.adapter(), second.adapter()
			if err := New(cfg).Claim(t.Context()); !errors.Is(err, errIsPrimary) {
				t.Fatalf("Claim = %v", err)
			}
		}
		f.lead()
		f.expectProblem("claim-replica")
		check(t, f.node.Claim(t.Context()))
		f.expectComplete(2 * untilCopied)
		if !f.primary.has(l.Layer) {
			t.Error("the layer was not copied to the primary store")
		}
	})
}

func TestExchangedStoresAreRecognizedEvenIfOneIsEmpty(t *testing.T) {
	withSwap(t, func(t *testing.T, f *swapFixture) {
		empty := newTestStore()
		for i, pair := range [][2]blobs.Objects{{f.replica, f.primary}, {f.replica, empty}, {empty, f.primary}, {f.replica, nil}} {
			if CheckNotExchanged(t.Context(), "c0", pair[0], pair[1]) == nil {
				t.Errorf("pair %d is accepted", i)
			}
		}
		check(t, CheckNotExchanged(t.Context(), "c0", empty, f.replica))
		check(t, CheckNotExchanged(t.Context(), "restored", f.replica, nil))
	})
}

// REPLICA-1
func TestAReplicaThatIsRolledBackBySecondsIsFilledAgain(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.leadIdle(versionOfIdleMarker, time.Hour)
		old, _, err := ReadMarker(t.Context(), c.replica)
		check(t, err)
		l := c.push(10)
		c.expectComplete(untilCopied)
		c.replaceMarker(old)
		check(t, c.replica.Delete(t.Context(), l.Key))
		for range 20 {
			c.checkClaim()
			time.Sleep(pollInterval)
		}
		c.expectComplete(untilCopied)
	})
}

func TestAReplicaFromTheFutureIsNotComplete(t *testing.T) {
	withSwap(t, func(t *testing.T, f *swapFixture) {
		m, _, err := ReadMarker(t.Context(), f.replica)
		check(t, err)
		m.Complete.Index += 100
		f.replaceMarker(m)
		f.expectProblem("newer state")
	})
}

func TestCompareReplacesOldLayersAndBackups(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		l := c.push(10)
		c.leadIdle(versionOfIdleMarker, time.Hour)
		check(t, c.replica.Delete(t.Context(), l.Key))
		for o := range c.replica.Archive().List(t.Context(), backup.Prefix, "") {
			check(t, c.replica.Archive().Delete(t.Context(), o.Key))
		}
		index, err := New(c.node.cfg).Compare(t.Context())
		if s := c.checkClaim(); err != nil || index <= s.Complete.Index {
			t.Errorf("Compare = %d, %v, with the status %+v", index, err, s)
		}
		c.expectComplete(untilCopied)
	})
}

// REPLICA-11
func TestTheAuditLogOutlivesAnEmptiedPrimaryStore(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		put := func(at time.Time) string {
			name := objectname.AuditPrefix + "c0/n1/" + journal.Segment{Stream: "pulls", First: 1, Last: 2, From: at, To: at}.Name()
			check(t, c.replica.Archive().Put(t.Context(), name, []byte("records")))
			return name
		}
		recent, expired := put(time.Now()), put(time.Now().AddDate(-1, 0, 0))
		c.lead()
		c.expectComplete(untilCopied)
		m, _, err := ReadMarker(t.Context(), c.replica)
		check(t, err)
		c.must(`note_replica {id: %q unknown {key: %q}}`, m.ID, recent) // as an earlier release did
		time.Sleep(untilExpired)
		for _, s := range []*testStore{c.primary, c.replica} {
			_, err := s.Archive().Get(t.Context(), recent)
			check(t, err)
			if _, err := s.Archive().Get(t.Context(), expired); err == nil {
				t.Error("an expired segment is kept")
			}
		}
	})
}

// probedObjects tests its conditional writes by writing, as a store does after each start.
type probedObjects struct{ *testStore }

func (o probedObjects) Protects(context.Context, string) (err error) {
	o.set(func() { err = o.markerErr })
	return err
}

func TestAFullReplicaIsReportedAndRecoversAfterPrune(t *testing.T) {
	for name, markerErr := range map[string]error{"the marker fits": nil, "nothing fits": blobs.ErrNoRoom} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *testCluster) {
				kept, deleted, s := c.push(10), c.push(10), c.replica
				s.adapt = func(a *Store) { a.Objects = probedObjects{s} }
				c.lead()
				c.expectComplete(untilCopied)
				s.set(func() {
					s.markerErr = markerErr
					s.beforePut = func(context.Context, string, io.Reader) (io.Reader, error) { return nil, blobs.ErrNoRoom }
					s.afterDelete = func() { s.set(func() { s.markerErr, s.beforePut = nil, nil }) }
				})
				c.push(10)
				c.collect(deleted)
				for range untilExpired / time.Second {
					time.Sleep(time.Second)
					c.expectJobProblem("prune-replica")
				}
				for _, dryRun := range []bool{true, false} {
					if layers, _, err := c.node.Prune(t.Context(), dryRun); layers != 1 || err != nil {
						t.Fatalf("Prune = %d, %v", layers, err)
					}
					c.expectCopies(dryRun, deleted)
					c.expectCopies(true, kept)
					c.checkClaim()
				}
				c.expectComplete(3 * untilCopied)
				c.expectJobProblem("")
			})
		})
	}
}

func TestAHungCopyIsAProblemOfTheJob(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.leadIdle(versionOfIdleMarker, time.Hour)
		c.expectJobProblem("")
		hung := make(chan struct{})
		c.replica.blobs.Set(blobstest.Fault{Action: "open", Wait: hung})
		c.push(10)
		time.Sleep(time.Minute)
		c.expectJobProblem("overdue")
		close(hung)
		c.expectComplete(untilCopied)
		c.expectJobProblem("")
	})
}

func TestARestoredCopyMayNotOwnTheReplicaOfARunningCluster(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		restored := c.restore("copy", c.status().Complete.Index).system()
		check(t, CheckAbandoned(t.Context(), c.replica, restored))
		time.Sleep(takeoverAfter)
		if CheckAbandoned(t.Context(), c.replica, restored) == nil {
			t.Error("the replica counts as abandoned")
		}
		c.stop()
		time.Sleep(takeoverAfter)
		check(t, CheckAbandoned(t.Context(), c.replica, restored))
	})
}

func TestARecoveredCopyMayNotClaimTheReplicaOfARunningCluster(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.lead()
		c.expectComplete(untilCopied)
		recoverCopy := func() *testCluster {
			copied := openCluster(t, c.load(c.status().Complete.Index), newTestStore(), c.replica)
			copied.must(`raise_incarnation {incarnation: 2 node_id: "n1" life: %q}`, meta.DateLife(meta.GuestLifePrefix+"a", time.Now().UnixNano()))
			copied.lead()
			return copied
		}
		drill := recoverCopy()
		time.Sleep(takeoverAfter)
		if drill.node.Claim(t.Context()) == nil {
			t.Fatal("a copy took the replica of a running cluster")
		}
		c.stop()
		check(t, recoverCopy().node.Claim(t.Context()))
	})
}
