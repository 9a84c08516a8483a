package standby

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// idleStandby returns a standby that has loaded the current state, and follows only when the test updates it.
func (p *primarySite) idleStandby() *Standby {
	s, err := Open(p.standbyConfig("idle"))
	check(p.t, err)
	p.t.Cleanup(func() { check(p.t, s.Close()) })
	check(p.t, s.update(p.t.Context()))
	return s
}

// pushLast pushes an image shortly before the site is lost, and returns the replica's marker.
func (p *primarySite) pushLast(tag string) (image, replica.Marker) {
	im := p.push(true, tag)
	time.Sleep(untilFollowed / 4)
	p.stop()
	m, _, err := replica.ReadMarker(p.t.Context(), p.replica)
	check(p.t, err)
	return im, m
}

func TestADamagedLogPreventsNeitherPullsNorAFailover(t *testing.T) {
	for name, body := range map[string][]byte{"missing": nil, "damaged": []byte("not a segment")} {
		t.Run(name, func(t *testing.T) {
			withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
				p.push(true, "kept")
				time.Sleep(untilFollowed)
				running, restarted := p.idleStandby(), p.idleStandby()
				check(t, restarted.Close())
				_, m := p.pushLast("last")
				check(t, p.replica.Archive().Delete(t.Context(), m.Backups.Segment))
				if body != nil {
					check(t, p.replica.Archive().Put(t.Context(), m.Backups.Segment, body))
				}
				for _, s := range []*Standby{running, restarted} {
					if err := s.update(t.Context()); err == nil {
						t.Fatal("the damage is not reported")
					}
					check(t, s.Ready(t.Context()))
				}
				report, err := restarted.Failover(t.Context(), Options{})
				check(t, err)
				if countWarnings(t, report) != 1 || !strings.Contains(report.Warnings[0], "gap") {
					t.Errorf("got the warnings %q", report.Warnings)
				}
				check(t, openFounded(t, restarted).View(t.Context(), meta.Read{}, func(v *meta.View) error {
					_, err := v.Tag("a", "kept")
					return err
				}))
			})
		})
	}
}

// unreadableArchive fails every read with an error.
type unreadableArchive struct {
	blobs.Archive
	err error
}

func (a unreadableArchive) Get(context.Context, string) ([]byte, error) { return nil, a.err }

func TestAFailoverKeepsALogThatItCannotReadNow(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		archive := &struct{ blobs.Archive }{p.replica.Archive()}
		s := p.idleStandby()
		s.cfg.Archive = archive
		check(t, s.Close())
		check(t, s.update(t.Context()))
		im, _ := p.pushLast("last")
		for _, cause := range []error{crypt.ErrNoKey, os.ErrPermission, context.Canceled} {
			archive.Archive = unreadableArchive{p.replica.Archive(), cause}
			if _, err := s.Failover(t.Context(), Options{}); !errors.Is(err, cause) {
				t.Fatalf("got %v, expected %v", err, cause)
			}
		}
		archive.Archive = p.replica.Archive()
		_, err := s.Failover(t.Context(), Options{}) // It needs no force, because the marker was not taken.
		check(t, err)
		expectTags(t, openFounded(t, s), tags{"last": im.digest})
	})
}

// observedObjects calls beforeGet before each read.
type observedObjects struct {
	blobs.Objects
	beforeGet func()
}

func (o observedObjects) Get(ctx context.Context, name string) ([]byte, string, error) {
	o.beforeGet()
	return o.Objects.Get(ctx, name)
}

func TestAFailoverYieldsToOneThatIsForcedMeanwhile(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		s := p.idleStandby()
		p.stop()
		s.cfg.Objects = observedObjects{p.replica, func() {
			if _, err := os.Stat(filepath.Join(s.cfg.DataDir, "node.json")); err == nil { // The restore has begun.
				_, err := replica.TakeMarker(t.Context(), p.replica, "other", true)
				check(t, err)
			}
		}}
		if _, err := s.Failover(t.Context(), Options{}); !errors.Is(err, replica.ErrFailedOver) {
			t.Errorf("got %v, expected ErrFailedOver", err)
		}
		check(t, cluster.HasState(s.cfg.DataDir))
	})
}

func TestAFailoverWarnsOfAnIncompleteReplica(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		p.stop()
		m, version, err := replica.ReadMarker(t.Context(), p.replica)
		check(t, err)
		m.Complete = replica.Moment{} // as after the replica has been emptied
		_, err = m.Write(t.Context(), p.replica, version)
		check(t, err)
		report, err := s.Failover(t.Context(), Options{Preview: true})
		check(t, err)
		if countWarnings(t, report) != 1 || !strings.Contains(report.Warnings[0], "not complete") {
			t.Errorf("got the warnings %q", report.Warnings)
		}
	})
}

func TestAStandbyServesAllTagsUpToTheCompleteMoment(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		im := p.push(false, "v1")
		time.Sleep(untilFollowed)
		p.stop()
		// The site is lost after it has reported the copy in the marker, but before it has archived that.
		im.writeTo(t, p.replica)
		m, version, err := replica.ReadMarker(t.Context(), p.replica)
		check(t, err)
		m.Complete = m.Log
		_, err = m.Write(t.Context(), p.replica, version)
		check(t, err)
		time.Sleep(2 * pollInterval)
		expectTags(t, s, tags{"v1": im.digest})
	})
}

func TestAFailoverUsesTheCopiesOfImportedLayers(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		inPlace, migrated := p.importInPlace(), p.importInPlace()
		time.Sleep(untilFollowed)
		id, moved := job.NewID(), migrated
		moved.key = "e0/" + id + "/a"
		p.blocked.Store(moved.key, true)
		moved.writeTo(t, p.primary)
		p.must(`open_copies {id: %q store: "main"}`, id)
		p.do(&metav1.Command{Kind: &metav1.Command_CommitCopies{CommitCopies: &metav1.CommitCopies{Id: id, From: "old",
			Blobs: []*metav1.CopiedBlob{{Digest: moved.layer.Bytes(), Size: int64(len(moved.content)), Key: moved.key}}}}})
		late := p.importInPlace()
		p.blocked.Store(late.key, true)
		time.Sleep(untilFollowed)
		p.stop()
		in, err := s.Layers(p.replica).Open(t.Context(), moved.key, 0, int64(len(moved.content)))
		check(t, err)
		check(t, in.Close())

		report, err := s.Failover(t.Context(), Options{})
		check(t, err)
		check(t, openFounded(t, s).View(t.Context(), meta.Read{}, func(v *meta.View) error {
			for _, im := range []image{inPlace, migrated} {
				if blob, _ := v.StoredBlob(im.layer); blob.GetLost() || blob.GetStore() != "main" || blob.GetKey() != im.key {
					t.Errorf("got the layer %v, expected the key %s", blob, im.key)
				}
			}
			blob, _ := v.StoredBlob(late.layer)
			old, err := v.AdoptedStore("old")
			if !blob.GetLost() || report.MissingLayers != 1 || old.GetServed().GetBlobs() != 0 {
				t.Errorf("got the late layer %v, the store %v, and the report %+v", blob, old, report)
			}
			return err
		}))
	})
}

// countedArchive counts the reads of the rows of snapshots.
type countedArchive struct {
	blobs.Archive
	reads *int
}

func (a countedArchive) Get(ctx context.Context, name string) ([]byte, error) {
	if strings.Contains(name, "/rows-") {
		*a.reads++
	}
	return a.Archive.Get(ctx, name)
}

func TestDamageDoesNotCauseRepeatedReloads(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		s, reads := p.idleStandby(), 0
		s.cfg.Archive = countedArchive{s.cfg.Archive, &reads}
		expectReads := func(want int) {
			t.Helper()
			for range 3 {
				if s.update(t.Context()) == nil {
					t.Fatal("the damage is not reported")
				}
			}
			if reads != want {
				t.Fatalf("a snapshot was read %d times, expected %d", reads, want)
			}
		}
		im, m := p.pushLast("last")
		check(t, p.replica.Archive().Delete(t.Context(), m.Backups.Segment))
		expectReads(0)

		p.lead() // The next snapshot is past the gap.
		time.Sleep(2 * untilFollowed)
		check(t, s.update(t.Context()))
		expectTags(t, s, tags{"last": im.digest})

		p.stop()
		check(t, s.Close())
		for o := range p.replica.Archive().List(t.Context(), "", "") {
			if strings.Contains(o.Key, "/rows-") {
				check(t, p.replica.Archive().Delete(t.Context(), o.Key))
			}
		}
		reads = 0
		expectReads(1 + maxOlderSnapshots)
		expectReads(1 + maxOlderSnapshots) // None of them is read again.
	})
}

func TestAFailoverYieldsToASwap(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		s := p.idleStandby()
		p.stop()
		s.cfg.Objects = observedObjects{p.replica, func() {
			if _, err := os.Stat(filepath.Join(s.cfg.DataDir, "node.json")); err == nil { // The restore has begun.
				check(t, owner.MarkIn(p.replica, discard).Claim(t.Context(), "c0", "e0"))
			}
		}}
		if _, err := s.Failover(t.Context(), Options{}); err == nil || !strings.Contains(err.Error(), "already the primary store") {
			t.Errorf("got %v", err)
		}
		check(t, cluster.HasState(s.cfg.DataDir))
	})
}
