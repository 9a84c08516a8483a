package e2e

import (
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/cluster/replica"
)

const withBackups = "backup: {enabled: true}\n"

// clone copies the data directory of the running first node to a new host that cannot reach it. The clone does not run yet.
func (d revertible) clone(extra string) revertible {
	d.n.Proc.Pause()
	defer d.n.Proc.Resume()
	return d.copyDisk(extra)
}

// bootClone is like clone, and starts the clone before the original can archive more. A clone that is behind the backups may pause.
func (d revertible) bootClone(extra string) revertible {
	d.n.Proc.Pause()
	defer d.n.Proc.Resume()
	booted := d.copyDisk(extra)
	booted.start()
	booted.n.MustCLI("cluster", "resume", "--dry-run") // It compares the stores.
	return booted
}

func (d revertible) copyDisk(extra string) revertible {
	site := d.Sibling("clone", extra)
	site.SecretFile = filepath.Join(site.DataDir, "secret")
	harness.ReplaceFile(d.T, site.SecretFile, harness.DigestOf([]byte("clone"))+"\n")
	site.Readdress()
	harness.Must(d.T, harness.RunCommand("cp", "-aT", filepath.Join(d.DataDir, d.n.Name), filepath.Join(site.DataDir, "clone")))
	return revertible{site, site.Nodes[0], d.store}
}

func (d revertible) waitBackedUp(tag string) {
	d.T.Helper()
	d.n.WaitForOutput(":"+tag+" ", "backup", "inspect", "latest", "--tags")
}

// replaceFrom restores the cluster from a store, and makes the new cluster its owner.
func (d revertible) replaceFrom(name string, store *harness.Directory) revertible {
	site := d.siblingOn(name, store, withBackups)
	site.Restore("latest")
	site.StartFirst()
	n := site.Nodes[0]
	if _, err := n.CLI("gc", "take-ownership", "--yes"); err != nil { // Only a replica has no owner.
		_, err = n.TakeOwnership()
		harness.Must(d.T, err)
	}
	n.MustCLI("cluster", "resume", "--yes")
	return revertible{site, n, store}
}

func TestAnIdleCloneDoesNoHarm(t *testing.T) {
	t.Parallel()
	second := harness.NewDirectory(t)
	d := newRevertible(t, 1, harness.ReplicaYAML(second))
	d.waitReplicated()
	clone := d.bootClone(harness.ReplicaYAML(second))
	// The clone writes backups until the two have noticed each other.
	clone.n.WaitForOutput("belong to another copy", "status")
	clone.stop()

	d.n.PushSmall("app", "new")
	d.waitBackedUp("new")
	d.stop()
	d.start()
	path := d.n.PushSmall("app", "later")
	d.waitReplicated()
	d.stop()
	d.replaceFrom("r", second).n.ExpectGet(http.StatusOK, path)
}

func TestACloneWithPushesIsASecondHistory(t *testing.T) {
	t.Parallel()
	const fastGC = "gc: {unsafeshort: true, grace: 1s, delay: 1s, orphans: 1s}\ntrash: {keep: 0}\nbackup: {enabled: false}\n"
	d := newRevertible(t, 1, fastGC)
	clone := d.bootClone(fastGC)
	clone.n.MustCLI("repo", "delete", "app", "--yes")
	d.n.WaitForOutput("Keeping the other loses no change so far", "status")
	d.stop()
	d.start()
	d.n.PushSmall("app", "new")
	clone.n.WaitForOutput("two histories", "status")
	harness.Eventually(t, time.Minute, "a postponed deletion", func() error {
		_, _ = clone.n.CLI("gc", "run", "--wait") // The cycle is incomplete.
		if status := clone.n.MustCLI("gc", "status", "-o", "json"); !strings.Contains(status, "postpone deletions") {
			return errors.New(status)
		}
		return nil
	})
	clone.stop()
	for _, tag := range []string{"old", "new"} {
		_, err := harness.NewClient(d.n.URL()).PullImage(t.Context(), "app", tag)
		harness.Must(t, err)
	}

	d.n.WaitForOutput("would keep this one", "cluster", "resume", "--dry-run")
	d.n.MustCLI("cluster", "resume", "--discard-newer", "--yes")
	d.n.MustCLI("gc", "run", "--wait")
	clone.start()
	clone.expectPaused("its stores were used by a newer state")
}

func TestEachReplacedClusterPauses(t *testing.T) {
	t.Parallel()
	second := harness.NewDirectory(t)
	a := newRevertible(t, 1, harness.ReplicaYAML(second))
	a.waitReplicated()
	a.stop()
	b := a.replaceFrom("b", second)
	b.n.MustCLI("backup", "save")
	b.n.Proc.Kill()
	a.replaceFrom("c", second)
	for _, old := range []revertible{a, b} {
		old.start()
		old.expectPaused("a restored cluster has taken over")
	}
}

func TestADrillThatTakesOwnershipDoesNotStopTheOriginal(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 1, withBackups)
	d.waitBackedUp("old")
	drill := d.replaceFrom("drill", d.store)
	d.n.WaitForOutput("has taken the primary store", "status")
	drill.stop()
	d.stop()
	d.start()
	d.n.PushSmall("app", "new")
	_, err := d.n.TakeOwnership()
	harness.Must(t, err)
	d.n.MustCLI("gc", "run", "--wait")
}

func TestAReplicaIsClaimedBackFromAStagingCopy(t *testing.T) {
	t.Parallel()
	second := harness.NewDirectory(t)
	d := newRevertible(t, 1, harness.ReplicaYAML(second))
	d.waitReplicated()
	d.n.MustCLI("cluster", "resume", "--dry-run") // It compares the stores, so the cluster has seen its replica.
	objects, err := fs.Open(t.Context(), fs.Config{Root: second.Root})
	harness.Must(t, err)
	harness.Eventually(t, time.Minute, "the claim of a restored cluster", func() error {
		m, version, err := replica.ReadMarker(t.Context(), objects)
		harness.Must(t, err)
		m.Predecessors = append(m.Predecessors, m.Owner)
		m.Owner.Cluster, m.Owner.Incarnation = "staging", 2
		_, err = m.Write(t.Context(), objects, version)
		return err
	})
	harness.Must(t, objects.Close())

	d.n.WaitForOutput("stop it and run `pontoon storage claim-replica", "status")
	d.n.PushSmall("app", "new")
	d.n.MustCLI("storage", "claim-replica", "--yes")
	d.waitReplicated()
}
