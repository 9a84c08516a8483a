package replica

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// deletableObjects can delete a primary store's marker, which package mem cannot. It calls afterPut when that marker is created.
type deletableObjects struct {
	*testStore
	deleted  *bool
	afterPut *func()
}

func (o deletableObjects) Get(ctx context.Context, name string) ([]byte, string, error) {
	var deleted bool
	if o.set(func() { deleted = *o.deleted }); deleted && name == owner.MarkName {
		return nil, "", blobs.ErrNotFound
	}
	return o.testStore.Get(ctx, name)
}

func (o deletableObjects) PutIfAbsent(ctx context.Context, name string, body []byte) (string, error) {
	version, err := o.testStore.PutIfAbsent(ctx, name, body)
	if name == owner.MarkName && *o.afterPut != nil {
		(*o.afterPut)()
	}
	return version, err
}

// swapFixture is a cluster whose replica, "new", is complete. No job is running.
type swapFixture struct {
	*testCluster
	// afterMarkerCopy is called when the replica gets the marker of a primary store.
	afterMarkerCopy func()
}

func withSwap(t *testing.T, fn func(*testing.T, *swapFixture)) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		f, deleted := &swapFixture{testCluster: c}, false
		c.primary.adapt = func(s *Store) { s.Location = "old" }
		c.replica.adapt = func(s *Store) {
			s.Location, s.Objects = "new", deletableObjects{c.replica, &deleted, &f.afterMarkerCopy}
			s.DeleteObject = func(context.Context, string) error { c.replica.set(func() { deleted = true }); return nil }
		}
		check(t, owner.MarkIn(c.primary, discard).Claim(t.Context(), "c0", "e0"))
		c.lead()
		c.expectComplete(time.Minute)
		c.stop()
		fn(t, f)
	})
}

func (f *swapFixture) step(name string) {
	f.must(`swap_stores {step: SWAP_STEP_%s primary: "new" replica: "old"}`, name)
}

func (f *swapFixture) start(job func(context.Context) error) {
	f.stop()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); _ = job(ctx) }()
	f.stop = func() { cancel(); <-done }
}

func (f *swapFixture) roles() (row *metav1.StoreRoles) {
	f.view(func(v *meta.View) { row, _ = v.StoreRoles() })
	return row
}

func (f *swapFixture) withoutReplica(primary *testStore) *Replica {
	return New(Config{Ledger: f.testCluster, Primary: primary.adapter(), PrimaryName: primaryName, Owns: f.node.cfg.Owns, Log: discard})
}

func TestALeaderWithoutAReplicaKeepsTheLayersOfASwapQueued(t *testing.T) {
	withSwap(t, func(t *testing.T, f *swapFixture) {
		l := f.push(10)
		expectQueued := func(primary *testStore, want int) {
			t.Helper()
			f.start(f.withoutReplica(primary).Discard)
			time.Sleep(2 * discardInterval)
			if got := f.node.LastStatus(t.Context()).Pending; got != want {
				t.Fatalf("%d layers are queued, want %d", got, want)
			}
		}
		f.step("REQUEST")
		f.step("SWITCH")
		expectQueued(f.primary, 1)
		f.step("FINISH")
		expectQueued(f.replica, 1)
		f.notOwner.Store(true) // The old store has lost its marker.
		expectQueued(f.primary, 1)
		f.notOwner.Store(false)
		f.write(f.replica.Store, l.Key, l.content)
		expectQueued(f.replica, 0)
	})
}

func TestReplicationContinuesAfterACanceledSwap(t *testing.T) {
	withSwap(t, func(t *testing.T, f *swapFixture) {
		f.step("REQUEST")
		check(t, owner.MarkIn(f.primary, discard).CopyTo(t.Context(), owner.MarkIn(f.replica, discard)))
		f.lead() // This leader has not noticed the request yet.
		time.Sleep(time.Minute)
		if err := f.node.checkNotPrimary(t.Context()); !errors.Is(err, errIsPrimary) {
			t.Fatalf("the marker was deleted during the swap: %v", err)
		}
		f.step("CANCEL")
		f.push(10)
		f.expectComplete(time.Minute)
	})
}

func TestEveryRequestForASwapIsDecided(t *testing.T) {
	withSwap(t, func(t *testing.T, f *swapFixture) {
		f.start(f.withoutReplica(f.primary).BeginSwap)
		for range 2 {
			f.step("REQUEST")
			if time.Sleep(untilCopied); isSwapping(f.roles()) {
				t.Fatalf("a leader without a replica leaves the roles %v", f.roles())
			}
		}
		f.notOwner.Store(true)
		f.start(f.node.BeginSwap)
		f.step("REQUEST")
		time.Sleep(untilCopied)
		f.expectProblem("a step of the swap failed")
		if time.Sleep(2 * switchTimeout); isSwapping(f.roles()) {
			t.Fatalf("a failing swap leaves the roles %v", f.roles())
		}
		f.notOwner.Store(false)
		f.step("REQUEST")
		time.Sleep(untilCopied)
		if s := f.status(); !f.roles().GetFinishing() || len(s.Problems) > 0 {
			t.Errorf("got the roles %v and the problems %q", f.roles(), s.Problems)
		}
	})
}

func TestASwapYieldsToAFailover(t *testing.T) {
	withSwap(t, func(t *testing.T, f *swapFixture) {
		f.afterMarkerCopy = func() { _, _ = TakeMarker(t.Context(), f.replica, "standby", false) }
		f.step("REQUEST")
		f.start(f.node.BeginSwap)
		if time.Sleep(untilCopied); isSwapping(f.roles()) {
			t.Fatalf("got the roles %v", f.roles())
		}
		f.lead()
		time.Sleep(time.Minute)
		check(t, f.node.checkNotPrimary(t.Context()))
	})
}

// The store "new" is the primary store that this cluster got in a failover, and the swap makes it the replica.
func TestASwapAfterAFailoverReplicatesToTheOldPrimaryStore(t *testing.T) {
	withSwap(t, func(t *testing.T, f *swapFixture) {
		m, version, err := ReadMarker(t.Context(), f.replica)
		check(t, err)
		m.Owner.Cluster = "lost"
		_, err = m.Write(t.Context(), f.replica, version)
		check(t, err)
		_, err = TakeMarker(t.Context(), f.replica, "standby", false)
		check(t, err)
		check(t, owner.MarkIn(f.primary, discard).CopyTo(t.Context(), owner.MarkIn(f.replica, discard)))
		f.must(`swap_stores {step: SWAP_STEP_REQUEST primary: "old" replica: "new"}`)
		f.must(`swap_stores {step: SWAP_STEP_SWITCH primary: "old" replica: "new"}`)
		f.node.cfg.Primary.DeleteObject = func(context.Context, string) error { return nil }
		f.start(f.node.FinishSwap)
		time.Sleep(time.Minute)
		f.lead()
		f.push(10)
		f.expectComplete(time.Minute)
		if err := f.node.freezeIfFailedOver(t.Context(), &metav1.System{ClusterId: "lost"}, nil); err == nil {
			t.Error("the old cluster would not be frozen if it came back")
		}
	})
}

func TestTheStatusOfTheOldClusterNamesTheFailover(t *testing.T) {
	withSwap(t, func(t *testing.T, f *swapFixture) {
		_, err := TakeMarker(t.Context(), f.replica, "standby", false)
		check(t, err)
		f.lead()
		time.Sleep(time.Minute)
		f.expectProblem("standby site has taken over")
		check(t, owner.MarkIn(f.replica, discard).Claim(t.Context(), "c1", "e1"))
		time.Sleep(time.Minute)
		f.expectProblem("standby site has taken over")
	})
}
