package backup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/mem"
)

// copyFixture copies the backups of a running Keeper to a second archive.
type copyFixture struct {
	*fixture
	Copier
	second *mem.Archive
	at     CopyPosition
}

func withCopier(t *testing.T, fn func(*testing.T, *copyFixture)) {
	withFixture(t, Config{Schedule: "@every 1m"}, func(w *fixture) {
		w.emptied = true // The tests damage backups.
		c := &copyFixture{fixture: w, second: mem.New(0).Archive()}
		c.Copier = Copier{From: w.store, To: c.second, ClusterID: "c0", Incarnation: 1}
		defer w.lead()()
		time.Sleep(5 * time.Second)
		fn(w.t, c)
	})
}

// archiveWrite commits a write and returns the name of its segment.
func (c *copyFixture) archiveWrite(n int) string {
	c.write(n)
	time.Sleep(2 * shipInterval)
	all, err := OpenLog(c.store, "c0", 1).Segments(c.t.Context())
	c.check(err)
	return all[len(all)-1].Name
}

func (c *copyFixture) copyNewest() (err error) {
	head, _ := c.State()
	c.at, err = c.CopyNewest(c.t.Context(), c.rows(), head, c.at)
	return err
}

// expectCurrent checks that the second archive alone restores the current state.
func (c *copyFixture) expectCurrent() {
	c.t.Helper()
	c.check(c.copyNewest())
	place, _ := parseName(c.at.Snapshot + manifestName)
	second := &fixture{t: c.t, state: c.state, store: c.second}
	second.checkRestore(place)
}

func flipLastByte(body []byte) []byte { body[len(body)-1]++; return body }

func TestCopiedBackupsRestoreTheState(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		c.archiveWrite(1)
		c.expectCurrent()
		base := c.at.Base
		time.Sleep(time.Minute)
		c.archiveWrite(2)
		c.expectCurrent()
		if c.at.Base != base {
			t.Errorf("the position moved from the snapshot at %d to %d, although the log has no gap", base, c.at.Base)
		}
	})
}

func TestCopyingStopsAtABadSegmentUntilTheNextSnapshot(t *testing.T) {
	for name, change := range map[string]func([]byte) []byte{"missing": func([]byte) []byte { return nil }, "damaged": flipLastByte} {
		t.Run(name, func(t *testing.T) {
			withCopier(t, func(t *testing.T, c *copyFixture) {
				c.expectCurrent()
				before := c.at.Index
				c.store.Change(c.archiveWrite(1), change)
				c.archiveWrite(2)
				if err := c.copyNewest(); err == nil || !strings.Contains(err.Error(), "`pontoon backup save`") || c.at.Index != before {
					t.Errorf("CopyNewest = %+v, %v, want a gap after %d", c.at, err, before)
				}
				time.Sleep(time.Minute)
				c.expectCurrent()
				c.check(c.CopyOlderLog(t.Context(), c.at))
			})
		})
	}
}

func TestADamagedSnapshotIsNotCopied(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		c.store.Change(c.rows()[0].GetName()+chunkName(0), flipLastByte)
		if err := c.copyNewest(); !errors.Is(err, ErrAltered) || c.at.Index != 0 {
			t.Errorf("CopyNewest = %+v, %v, want ErrAltered", c.at, err)
		}
	})
}

func TestADamagedOriginalDoesNotReplaceItsCopy(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		c.check(c.CopySnapshots(t.Context(), c.rows()))
		folder := c.rows()[0].GetName()
		c.store.Change(folder+manifestName, flipLastByte)
		if err := c.CopySnapshots(t.Context(), c.rows()); !errors.Is(err, ErrAltered) {
			t.Errorf("CopySnapshots = %v, want ErrAltered", err)
		}
		c.check(Copier{From: c.second}.verifyOriginal(t.Context(), folder))
	})
}

func TestAManifestIsNotReplacedForASnapshotThatCannotBeRestored(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		c.check(c.CopySnapshots(t.Context(), c.rows()))
		folder := c.rows()[0].GetName()
		c.second.Change(folder+manifestName, flipLastByte)
		c.check(c.second.Delete(t.Context(), folder+chunkName(0)))
		c.store.Change(folder+chunkName(0), flipLastByte)
		if err := c.CopySnapshots(t.Context(), c.rows()); !errors.Is(err, errBadSnapshot) {
			t.Errorf("CopySnapshots = %v, want errBadSnapshot", err)
		}
	})
}

func TestAFailedReadOfAVerifiedOriginalIsNotSkipped(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		c.check(c.CopySnapshots(t.Context(), c.rows()))
		name := c.rows()[0].GetName() + manifestName
		c.second.Change(name, flipLastByte)
		c.skipped = &skippedFiles{causes: map[string]error{}}
		const readForTheCopy = 3 // after those of the comparison and the verification
		c.From = blobstest.NewFaultyArchive(c.store, blobstest.Fault{Action: "get", N: readForTheCopy, Before: errors.New("bad sector")})
		if err := c.replaceIfDamaged(t.Context(), name); !errors.Is(err, errUnreadable) {
			t.Errorf("got %v, want errUnreadable", err)
		}
	})
}

func TestAnUnreadableCopyIsReplaced(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		names := []string{c.archiveWrite(1), c.rows()[0].GetName() + chunkName(0)}
		c.expectCurrent()
		for _, name := range names {
			c.second.Change(name, flipLastByte)
			c.To = blobstest.NewFaultyArchive(c.second, blobstest.Fault{Action: "get", N: 1, Before: blobs.ErrUnavailable})
			if err := c.copyObject(t.Context(), name); !errors.Is(err, blobs.ErrUnavailable) {
				t.Errorf("during an outage: got %v", err)
			}
			c.To = blobstest.NewFaultyArchive(c.second, blobstest.Fault{Action: "get", N: 1, Before: errors.New("bad sector")})
			c.check(c.copyObject(t.Context(), name))
			c.expectCurrent()
		}
	})
}

func TestExpireKeepsTheOldestNeededSnapshotAndItsLog(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		ctx := t.Context()
		var copied []time.Time
		for n := range 3 {
			c.archiveWrite(n)
			c.expectCurrent()
			c.check(c.CopySnapshots(ctx, c.rows()))
			copied = append(copied, time.Now().Add(time.Second))
			time.Sleep(time.Minute)
		}
		c.expectCurrent()
		rows := c.rows()
		if index, err := c.OldestToKeep(ctx, copied[2], rows[0].GetIndex()); err != nil || index != rows[0].GetIndex() {
			t.Errorf("OldestToKeep with a limit = %d, %v, want %d", index, err, rows[0].GetIndex())
		}
		oldest, err := c.OldestToKeep(ctx, copied[1], c.at.Index)
		if err != nil || oldest != rows[1].GetIndex() {
			t.Fatalf("OldestToKeep = %d, %v, want %d", oldest, err, rows[1].GetIndex())
		}
		for _, id := range []string{"predecessor", "stranger"} {
			c.check(c.second.Put(ctx, logFolder(id, 1)+segmentName(1, 2), []byte("log")))
		}
		c.check(c.Expire(ctx, oldest, []string{"predecessor"}))
		c.at.Snapshot = rows[1].GetName()
		c.expectCurrent()
		stranger := false
		for o := range c.second.List(ctx, "", "") {
			p, _ := parseName(o.Key)
			if p.ClusterID == "stranger" {
				stranger = true
			} else if p.ClusterID != "c0" || max(p.Index, p.Last) < oldest {
				t.Errorf("%s has not expired", o.Key)
			}
		}
		if !stranger {
			t.Error("another cluster's backup was deleted")
		}
	})
}
