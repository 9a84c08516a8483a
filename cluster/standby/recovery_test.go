package standby

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// watchedStandby starts a standby with its jobs. expect checks that its status and its jobs report a problem that contains the
// given words, or none if they are empty.
func (p *primarySite) watchedStandby() (s *Standby, expect func(words string)) {
	c := p.standbyConfig("watched")
	c.Layers, c.MaxAge = p.replica, time.Hour
	s, err := Open(c)
	check(p.t, err)
	var jobs health.Registry
	follow := func(ctx context.Context) error { s.Run(ctx); return s.Close() }
	start(p.t,
		func(ctx context.Context) error { return jobs.Run(ctx, "standby", false, follow) },
		func(ctx context.Context) error { return jobs.Run(ctx, "standby-layers", false, s.WatchLayers) })
	return s, func(words string) {
		p.t.Helper()
		time.Sleep(untilFollowed)
		var reported string
		for _, job := range jobs.Status(p.t.Context()) {
			for _, problem := range job.Problems {
				reported += problem.Message
			}
		}
		for _, got := range []string{reported, strings.Join(s.Status().Problems, "")} {
			if !strings.Contains(got, words) || (words == "") != (got == "") {
				p.t.Fatalf("got the problems %q, expected %q", got, words)
			}
		}
	}
}

// replaceMarker writes m, and returns the previous marker.
func (p *primarySite) replaceMarker(m replica.Marker) replica.Marker {
	previous, version, err := replica.ReadMarker(p.t.Context(), p.replica)
	check(p.t, err)
	_, err = m.Write(p.t.Context(), p.replica, version)
	check(p.t, err)
	return previous
}

func TestAFailoverNamesEveryImageThatLacksALayer(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		intact, deleted, truncated, imported := p.push(true, "intact"), p.push(true, "deleted"), p.push(true, "truncated"), p.importInPlace()
		extended := p.push(true, "extended") // Extra bytes do not break an image.
		p.importInPlace()
		for range pageSize {
			p.push(true)
		}
		byDigest := p.push(false)
		time.Sleep(untilFollowed)
		p.stop()
		check(t, p.replica.Delete(t.Context(), deleted.key, truncated.key, extended.key, imported.key))
		truncated.content = truncated.content[1:]
		truncated.writeTo(t, p.replica)
		extended.content = append(extended.content, "extra"...)
		extended.writeTo(t, p.replica)
		want := []string{"a:deleted", "a:truncated", "a@" + imported.digest.String(), "a@" + byDigest.digest.String()}
		slices.Sort(want)
		for _, preview := range []bool{true, false} {
			report, err := s.Failover(t.Context(), Options{Preview: preview})
			check(t, err)
			if !slices.Equal(report.Images, want) || report.MissingLayers != len(want) || len(report.Tags)+countWarnings(t, report) > 0 {
				t.Errorf("got %+v, expected the images %v", report, want)
			}
		}
		check(t, openFounded(t, s).View(t.Context(), meta.Read{}, func(v *meta.View) error {
			for i, im := range []image{intact, deleted, truncated, imported, byDigest} {
				if blob, err := v.StoredBlob(im.layer); blob.GetLost() != (i > 0) {
					t.Errorf("layer %d is %v: %v", i, blob, err)
				}
			}
			return nil
		}))
	})
}

func TestAPlannedFailoverBreaksImagesOnlyIfItIsForced(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		im := p.push(true, "v1")
		p.must(`set_freeze {repositories: "**" reason: "failover" ttl: %d}`, time.Hour)
		time.Sleep(untilFollowed)
		p.stop()
		check(t, p.replica.Delete(t.Context(), im.key))
		if _, err := s.Failover(t.Context(), Options{}); err == nil || !strings.Contains(err.Error(), "a:v1") {
			t.Fatalf("got %v", err)
		}
		if m, err := s.readMarker(t.Context()); err != nil || m.Failover != nil {
			t.Errorf("the marker was taken: %v", err)
		}
		_, err := s.Failover(t.Context(), Options{Force: true})
		check(t, err)
	})
}

// endlessListing is a store whose listings do not finish.
type endlessListing struct{ blobs.Source }

func (endlessListing) List(ctx context.Context, _, _ string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		<-ctx.Done()
		yield(blobs.Object{}, ctx.Err())
	}
}

func TestAFailoverLimitsItsSearchAndLogsNoError(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		p.pushLast("v1")
		var log bytes.Buffer
		s := p.idleStandby()
		s.cfg.Layers, s.cfg.Log = endlessListing{p.replica}, slog.New(slog.NewTextHandler(&log, nil))
		report, err := s.Failover(t.Context(), Options{})
		check(t, err)
		if countWarnings(t, report) != 1 || !strings.Contains(report.Warnings[2], "ended after 0 layers") || report.MissingLayers > 0 {
			t.Errorf("got %+v", report)
		}
		if strings.Contains(log.String(), "ERROR") {
			t.Error(log.String())
		}
	})
}

func TestALayerThatWasNotServedIsReportedUntilItIsRepaired(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		im, queued := p.push(true, "v1"), p.push(false)
		s, expect := p.watchedStandby()
		expect("")
		s.ReportUnserved("main", queued.key)
		expect("")
		check(t, p.replica.Delete(t.Context(), im.key))
		damaged := im
		damaged.content = make([]byte, len(im.content))
		damaged.writeTo(t, p.replica)
		s.ReportUnserved("main", im.key)
		expect("a:v1")
		report, err := s.Failover(t.Context(), Options{Preview: true})
		check(t, err)
		if !slices.Contains(report.Images, "a:v1") {
			t.Errorf("got %+v", report)
		}
		check(t, p.replica.Delete(t.Context(), im.key))
		im.writeTo(t, p.replica)
		expect("")
	})
}

func TestAStandbyKeepsItsStateWhileTheReplicaIsBehind(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		s, expect := p.watchedStandby()
		old, err := s.readMarker(t.Context())
		check(t, err)
		im, _ := p.pushLast("v1")
		expect("")
		current := p.replaceMarker(old)
		expect("rolled back")
		p.replaceMarker(replica.Marker{Owner: old.Owner, ID: "emptied", Written: time.Now()})
		expect("not complete")
		expectTags(t, s, tags{"v1": im.digest})
		p.replaceMarker(current)
		expect("has not updated the replica")
		p.lead()
		later := p.push(true, "v2")
		expect("")
		expectTags(t, s, tags{"v1": im.digest, "v2": later.digest})
	})
}

func TestAStandbyFollowsAPrimarySiteThatWasRolledBackWithItsReplica(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		s, expect := p.watchedStandby()
		old, err := s.readMarker(t.Context())
		check(t, err)
		p.pushLast("v1")
		expect("")
		old.Written, old.Log.Time = time.Now(), time.Now()
		p.replaceMarker(old)
		expect("")
		expectTags(t, s, tags{})
	})
}

func TestAStandbyLoadsASnapshotSoonAfterItsRepair(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		p.pushLast("v1")
		archive, removed := p.replica.Archive(), map[string][]byte{}
		for o := range archive.List(t.Context(), "", "") {
			if strings.Contains(o.Key, "/rows-") {
				body, err := archive.Get(t.Context(), o.Key)
				check(t, errors.Join(err, archive.Delete(t.Context(), o.Key)))
				removed[o.Key] = body
			}
		}
		_, expect := p.watchedStandby()
		expect("rows-")
		for name, body := range removed {
			check(t, archive.Put(t.Context(), name, body))
		}
		expect("")
	})
}

func TestANodeThatWasKilledEarlyInAFailoverReportsItAndCanJoin(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		p.stop()
		s, expect := p.watchedStandby()
		_, err := replica.TakeMarker(t.Context(), p.replica, s.cfg.Node, false)
		check(t, err)
		unfinished, err := cluster.OpenRestoration(s.cfg.DataDir)
		check(t, err)
		check(t, unfinished.Close())
		expect("`pontoon standby failover --force`")
		check(t, s.DiscardFailover())
		check(t, cluster.ExamineDirectory(s.cfg.DataDir, ""))
	})
}

func TestANodeThatWasKilledLateInAFailoverFinishesItUnlessItWasReplaced(t *testing.T) {
	for name, wantErr := range map[string]error{"alone": nil, "replaced": replica.ErrFailedOver} {
		t.Run(name, func(t *testing.T) {
			withSites(t, func(t *testing.T, p *primarySite, other *Standby) {
				p.stop()
				s := p.idleStandby()
				m, err := s.beginFailover(t.Context(), Options{})
				check(t, err)
				v := s.current.View()
				defer v.Close()
				claim, err := s.found(t.Context(), m, v, &Missing{})
				check(t, err)
				want := claim.Owner.Cluster
				if wantErr != nil {
					report, err := other.Failover(t.Context(), Options{Force: true})
					check(t, err)
					want = report.Cluster
				}
				if err := Resume(t.Context(), s.cfg); !errors.Is(err, wantErr) {
					t.Errorf("got %v, expected %v", err, wantErr)
				}
				if got, err := s.storeOwner(t.Context()); got != want {
					t.Errorf("the store belongs to %q, expected %q: %v", got, want, err)
				}
				if pending, err := disk.HasContent(filepath.Join(s.cfg.DataDir, pendingFile)); pending != (wantErr != nil) {
					t.Errorf("the claim is pending: %v, %v", pending, err)
				}
			})
		})
	}
}

// undecryptableFile is an archive with one file that no key decrypts.
type undecryptableFile struct {
	blobs.Archive
	name string
}

func (a *undecryptableFile) Get(ctx context.Context, name string) ([]byte, error) {
	if name == a.name {
		return nil, crypt.ErrNoKey
	}
	return a.Archive.Get(ctx, name)
}

func TestANewerSnapshotPassesASegmentThatCannotBeDecrypted(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		s, archive := p.idleStandby(), &undecryptableFile{Archive: p.replica.Archive()}
		s.cfg.Archive = archive
		check(t, errors.Join(s.Close(), s.update(t.Context())))
		im, m := p.pushLast("last")
		archive.name = m.Backups.Segment
		p.lead()
		time.Sleep(2 * untilFollowed)
		check(t, s.update(t.Context()))
		expectTags(t, s, tags{"last": im.digest})
	})
}

func TestAStartingStandbyReplacesADamagedSnapshotWithAnOlderOneAndTheLog(t *testing.T) {
	for name, c := range map[string]struct {
		file   string
		hasGap bool
	}{"rows": {"/rows-", false}, "manifest": {"/manifest", false}, "rows and log": {"/rows-", true}} {
		t.Run(name, func(t *testing.T) {
			withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
				first, _ := p.pushLast("v1")
				p.lead()
				time.Sleep(3 * untilFollowed)
				s, archive := p.idleStandby(), p.replica.Archive()
				last, m := p.pushLast("v2")
				all, err := backup.List(t.Context(), archive, "")
				check(t, errors.Join(err, s.Close()))
				for o := range archive.List(t.Context(), all[len(all)-1].Folder, "") {
					if strings.Contains(o.Key, c.file) {
						check(t, errors.Join(archive.Delete(t.Context(), o.Key), archive.Put(t.Context(), o.Key, []byte("damaged"))))
					}
				}
				if c.hasGap {
					check(t, archive.Delete(t.Context(), m.Backups.Segment))
					if err := s.update(t.Context()); !backup.IsLost(err) || s.Status().Index > 0 {
						t.Errorf("got %+v: %v", s.Status(), err)
					}
					return
				}
				check(t, s.update(t.Context()))
				expectTags(t, s, tags{"v1": first.digest, "v2": last.digest})
				_, err = s.Failover(t.Context(), Options{})
				check(t, err)
			})
		})
	}
}
