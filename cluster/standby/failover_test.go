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
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
)

// idleStandby returns a standby that has loaded the current state, and follows only when the test updates it.
func (p *primarySite) idleStandby() *Standby {
	s, err := Open(Config{Layers: p.replica, Objects: p.replica, Archive: p.replica.Archive(), DataDir: p.t.TempDir(), Node: "idle", MaxAge: testMaxAge, Log: discard})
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
				if len(report.Warnings) != 1 || !strings.Contains(report.Warnings[0], "gap") {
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
		if len(report.Warnings) != 1 || !strings.Contains(report.Warnings[0], "not complete") {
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
