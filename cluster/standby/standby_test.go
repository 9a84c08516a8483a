package standby

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type tags = map[string]meta.Digest

// expectTags checks the list of tags, and the digest of each.
func expectTags(t *testing.T, l meta.Ledger, want tags) {
	t.Helper()
	got := tags{}
	check(t, l.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		names, _, err := v.TagNames("a", "", 100)
		for _, name := range names {
			row, tagErr := v.Tag("a", name)
			got[name], err = meta.Digest(row.GetDigest()), errors.Join(err, tagErr)
		}
		return err
	}))
	if !maps.Equal(got, want) {
		t.Errorf("got the tags %v, expected %v", got, want)
	}
}

func TestATagWaitsForItsLayersButTheLogDoesNot(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		old := p.push(true, "moved", "deleted", "recreated", "index")
		p.push(false, "moved")
		p.must(`delete_tag {repository: "a" tag: "recreated"}`)
		slow := p.push(false, "moved", "new", "recreated")
		index := p.putManifest(&metav1.PutManifest{Children: [][]byte{slow.digest.Bytes()}, Tags: []string{"index"}})
		p.must(`delete_tag {repository: "a" tag: "deleted"}`)
		later := p.push(true, "later")
		time.Sleep(untilFollowed)
		expectTags(t, s, tags{"moved": old.digest, "index": old.digest, "later": later.digest})

		p.blocked.Delete(slow.key)
		time.Sleep(untilFollowed)
		expectTags(t, s, tags{"moved": slow.digest, "new": slow.digest, "recreated": slow.digest, "index": index, "later": later.digest})
	})
}

func TestAStandbyServesOnlyWhileItIsRecent(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		time.Sleep(2 * testMaxAge) // An idle cluster stays current.
		p.stop()
		time.Sleep(testMaxAge / 2)
		check(t, s.Ready(t.Context()))
		time.Sleep(testMaxAge)
		if err := s.Ready(t.Context()); meta.KindOf(err) != metav1.Kind_KIND_UNAVAILABLE {
			t.Errorf("an outdated standby returns %v", err)
		}
		p.lead()
		im := p.push(true, "v1")
		time.Sleep(untilFollowed)
		expectTags(t, s, tags{"v1": im.digest})
	})
}

func TestAPreviewChangesNothing(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		slow := p.push(false, "v1")
		time.Sleep(untilFollowed)
		p.stop()
		_, before, err := replica.ReadMarker(t.Context(), p.replica)
		check(t, err)
		report, err := s.Failover(t.Context(), Options{Preview: true})
		check(t, err)
		if want := []RevertedTag{{"a", "v1", slow.digest.String(), ""}}; !slices.Equal(report.Tags, want) {
			t.Errorf("got %v, expected %v", report.Tags, want)
		}
		if _, after, err := replica.ReadMarker(t.Context(), p.replica); after != before {
			t.Errorf("the marker has changed: %v", err)
		}
		check(t, cluster.HasState(s.cfg.DataDir))
	})
}

// openFounded opens the state that a failover has written.
func openFounded(t *testing.T, s *Standby) *meta.Solo {
	name, err := os.ReadFile(filepath.Join(s.cfg.DataDir, state.PointerFile))
	check(t, err)
	store, err := kv.Open(filepath.Join(s.cfg.DataDir, strings.TrimSpace(string(name))), kv.Options{})
	check(t, err)
	solo, err := meta.NewSolo(store, func() int64 { return time.Now().UnixNano() })
	check(t, err)
	t.Cleanup(func() { check(t, errors.Join(solo.Close(), store.Close())) })
	return solo
}

func TestAFailoverRevertsIncompleteTagsAndFreezesTheOldCluster(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		other := p.startStandby("s2")
		old := p.push(true, "moved")
		slow := p.push(false, "moved", "new")
		unrecorded := p.push(false, "unrecorded")
		time.Sleep(untilFollowed)
		p.stop()
		unrecorded.writeTo(t, p.replica)

		report, err := s.Failover(t.Context(), Options{})
		check(t, err)
		want := []RevertedTag{{"a", "moved", slow.digest.String(), old.digest.String()}, {"a", "new", slow.digest.String(), ""}}
		if !slices.Equal(report.Tags, want) || report.MissingLayers != 1 || countWarnings(t, report) > 0 {
			t.Errorf("got %+v, expected the tags %v", report, want)
		}
		founded := openFounded(t, s)
		expectTags(t, founded, tags{"moved": old.digest, "unrecorded": unrecorded.digest})
		check(t, founded.View(t.Context(), meta.Read{}, func(v *meta.View) error {
			blob, _ := v.StoredBlob(slow.layer)
			repository, _ := v.Repository("a")
			tagged, _ := v.TagsOf("a", slow.digest, 10)
			paused, err := v.Paused()
			if !blob.GetLost() || repository.GetTags() != 2 || len(tagged) > 0 || paused {
				t.Errorf("layer %v, repository %v, tags of the incomplete image %v, paused %v", blob, repository, tagged, paused)
			}
			return err
		}))
		if _, err := other.Failover(t.Context(), Options{Force: true}); err == nil {
			t.Error("a second failover succeeded")
		}

		p.blocked.Clear()
		p.lead()
		time.Sleep(untilFollowed)
		if err := p.View(t.Context(), meta.Read{}, func(v *meta.View) error { return v.Frozen("a") }); meta.KindOf(err) != metav1.Kind_KIND_FROZEN {
			t.Errorf("the old cluster is not frozen: %v", err)
		}
		if _, err := p.replica.Stat(t.Context(), slow.key); !errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("the old cluster has copied a layer: %v", err)
		}
		select {
		case <-other.Replaced():
		default:
			t.Error("the other node has not noticed the failover")
		}
	})
}

func TestAnUnfinishedFailoverMustBeForced(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		im := p.push(true, "v1")
		time.Sleep(untilFollowed)
		_, err := replica.TakeMarker(t.Context(), p.replica, "gone", false)
		check(t, err)
		if _, err := s.Failover(t.Context(), Options{}); !errors.Is(err, replica.ErrFailedOver) {
			t.Fatalf("got %v, expected ErrFailedOver", err)
		}
		_, err = s.Failover(t.Context(), Options{Force: true})
		check(t, err)
		expectTags(t, openFounded(t, s), tags{"v1": im.digest})
	})
}

func TestAStandbyWaitsForTheAnnouncedHeartbeatButNoLonger(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, s *Standby) {
		time.Sleep(untilFollowed)
		p.stop()
		m, version, err := replica.ReadMarker(t.Context(), s.cfg.Objects)
		check(t, err)
		m.Idle = time.Hour
		_, err = m.Write(t.Context(), s.cfg.Objects, version)
		check(t, err)
		time.Sleep(maxExtendedAge - time.Minute)
		check(t, s.Ready(t.Context()))
		time.Sleep(time.Minute + time.Second)
		if err := s.Ready(t.Context()); meta.KindOf(err) != metav1.Kind_KIND_UNAVAILABLE {
			t.Errorf("an outdated standby returns %v", err)
		}
	})
}

// countWarnings expects two warnings, because the fixture's upgrade is not finalized. It counts the others.
func countWarnings(t *testing.T, report *Report) int {
	t.Helper()
	expected := []string{"a rollback would lower the fencing tokens", "the old cluster cannot detect revocations"}
	for _, want := range expected {
		if !strings.Contains(strings.Join(report.Warnings, "\n"), want) {
			t.Errorf("got the warnings %q, want %q", report.Warnings, want)
		}
	}
	return len(report.Warnings) - len(expected)
}

func TestAStandbyWithoutALoginWarnsUntilFinalization(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		c := p.standbyConfig("s2")
		c.NoLogin = true
		s, err := Open(c)
		check(t, err)
		defer func() { check(t, s.Close()) }()
		check(t, s.update(t.Context()))
		if status := s.Status(); !status.Serving || len(status.Problems) != 1 {
			t.Errorf("before finalization: %+v", status)
		}
		p.must(`raise_version {version: %d}`, meta.NewestVersion)
		time.Sleep(2 * untilFollowed)
		check(t, s.update(t.Context()))
		check(t, s.Check(t.Context()))
	})
}
