package meta

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// timeline is a state that accepts commands in the protobuf text format.
type timeline struct {
	*State
	t *testing.T
}

func newTimeline(t *testing.T) timeline {
	l := timeline{newState(t), t}
	mustApply(t, l.State, entryOf(t, 1, initCommands()...))
	l.do(`raise_version {version: 4}`)
	return l
}

func (l timeline) expect(kind metav1.Kind, commands ...string) {
	l.t.Helper()
	for _, text := range commands {
		c := &metav1.Command{}
		closed(l.t, prototext.Unmarshal([]byte(text), c))
		index, term := l.Applied()
		e := entryOf(l.t, index+1, c)
		e.Term = term
		if got := mustApply(l.t, l.State, e)[0][0].GetRefusal(); got.GetKind() != kind {
			l.t.Errorf("%s: got %v, expected %v", text, got, kind)
		}
	}
}

func (l timeline) do(commands ...string) {
	l.t.Helper()
	l.expect(metav1.Kind_KIND_UNSPECIFIED, commands...)
}

// back applies commands, and then restores the state from before them with the access rules from after them.
func (l timeline) back(commands ...string) timeline {
	l.t.Helper()
	moment, to := imported(l.t, l.State), aRestoration
	l.do(commands...)
	to.Newest = imported(l.t, l.State)
	return timeline{restored(l.t, moment, to), l.t}
}

func (timeline) push(user, tag, body string) string {
	return fmt.Sprintf(`envelope {actor {subject: "user:%s"}} put_manifest {repository: "a/b" tags: %q body: %q size: %d digest: %+q media_type: "application/x"}`,
		user, tag, body, len(body), digestOf(body).Bytes())
}

func (timeline) rules() []string {
	return []string{`raise_version {version: 5}`, `apply_policy {end_initial: true sections: ["rules", "protect"] policy {
		rules {name: "ann" who: "user:ann" role: "admin" repositories: "**"}
		protections {name: "releases" repositories: "**" tags: "v*" move: "nobody"}}}`}
}

func TestRestoreUsesNewestAccessRules(t *testing.T) {
	issue := func(secret string) string {
		return fmt.Sprintf(`issue_secret {subject: "user:ann" secret {sha256: %+q}}`, sha256.Sum256([]byte(secret)))
	}
	l := newTimeline(t)
	l.do(l.rules()...)
	l.do(issue("early"), `disable_subject {subject: "user:ben" disabled: true}`)
	r := l.back(`revoke_secret {subject: "user:ann"}`, issue("late"), `disable_subject {subject: "user:ben"}`,
		`disable_subject {subject: "user:carla" disabled: true}`, `apply_policy {revision: 1 sections: "protect"}`, l.push("ann", "late", "x"))
	newest, v := l.View(), r.View()
	defer newest.Close()
	defer v.Close()
	for _, in := range []byte{rangePolicyHistory, rangePolicy, rangeDisabled, rangeSecret} {
		if got, want := rowsOf(v, in), rowsOf(newest, in); len(want) == 0 || !maps.Equal(got, want) {
			t.Errorf("%s: got %q, expected %q", rangeName(in), got, want)
		}
	}
	if tags := rowsOf(v, rangeTag, rangeTombstone); len(tags) != 0 {
		t.Errorf("later tags came along: %q", tags)
	}
}

func TestRestoreToBeforeRulesStillEnforcesThem(t *testing.T) {
	l := newTimeline(t)
	r := l.back(l.rules()...)
	r.expect(metav1.Kind_KIND_DENIED, r.push("ben", "dev", "x"))
	r.do(r.push("ann", "dev", "x"))
}

func TestRestoreHasTheVersionOfTheNewestState(t *testing.T) {
	for version := uint32(version5); version <= NewestVersion; version++ {
		l := newTimeline(t)
		alone := timeline{restored(t, imported(t, l.State), aRestoration), t}
		for want, r := range map[uint32]timeline{version4: alone, version: l.back(fmt.Sprintf(`raise_version {version: %d}`, version))} {
			v := r.View()
			if got := v.system.GetVersion(); got != want {
				t.Errorf("got version %d, want %d", got, want)
			}
			v.Close()
		}
	}
}

func TestRestoreToBeforeTheUpgradeKnowsFormerTagsAtOnce(t *testing.T) {
	l := newTimeline(t)
	l.do(raiseTo11, l.push("ann", "prod", "bad"), l.push("ann", "prod", "fix"))
	v := l.back(raiseTo12).View()
	defer v.Close()
	if tags := v.formerTags(v.life("a/b"), digestOf("bad")); len(tags) != 1 || lacksFormerTags(v.system, v.life("a/b")) {
		t.Errorf("got the former tags %v", tags)
	}
}

func TestRestoreKeepsProtectedTagsReserved(t *testing.T) {
	drop := func(tag string) string { return fmt.Sprintf(`delete_tag {repository: "a/b" tag: %q}`, tag) }
	l := newTimeline(t)
	l.do(l.rules()...)
	l.do(l.push("ann", "v0", "v0"), drop("v0"), l.push("ann", "v1", "v1"))
	r := l.back(drop("v1"), l.push("ann", "v2", "v2"), l.push("ann", "v3", "v3"), drop("v3"), l.push("ann", "dev", "dev"))
	v := r.View()
	defer v.Close()
	if _, err := v.Tag("a/b", "v1"); err != nil || len(rowsOf(v, rangeTombstone)) != 3 {
		t.Errorf("expected v1 back, and tombstones of v0, v2 and v3: %v, %q", err, rowsOf(v, rangeTombstone))
	}
	for _, tag := range []string{"v0", "v1", "v2", "v3"} {
		r.expect(metav1.Kind_KIND_IMMUTABLE, r.push("ann", tag, "other"))
		r.do(r.push("ann", tag, tag))
	}
	r.do(r.push("ann", "dev", "other"))
}

func TestRestoreRejectsAccessRulesOfAnotherCluster(t *testing.T) {
	l, to := newTimeline(t), aRestoration
	to.Newest = imported(t, l.back().State)
	if err := Restore(imported(t, l.State), to); err == nil || !strings.Contains(err.Error(), `access rules belong to cluster "new"`) {
		t.Errorf("got %v", err)
	}
}

func TestRepeatedRestoresKeepTheirSources(t *testing.T) {
	l, to := newTimeline(t), aRestoration
	l.do(`raise_version {version: 12}`)
	s := l.State
	for _, id := range []string{"a1", "b2", "c3"} {
		to.ClusterID, to.Epoch = id, id
		s = restored(t, imported(t, s), to)
	}
	v := s.View()
	defer v.Close()
	if len(RestoreSources(v.system)) != 3 || !InLineage(v.system, "a1") || InLineage(v.system, "other") {
		t.Errorf("got %v", v.system.GetRestored())
	}
}

func TestARevertedStateLacksABackupEvenAtItsIndex(t *testing.T) {
	l := newTimeline(t)
	l.do(fmt.Sprintf(`open_backup {id: %q place: "file"}`, strings.Repeat("a", idLength)))
	v := l.View()
	defer v.Close()
	for offset, want := range map[int64]bool{0: false, -1: true} {
		if got, err := v.LacksBackup(v.Index(), v.WallTime()+offset); got != want || err != nil {
			t.Errorf("offset %d: got %v, %v", offset, got, err)
		}
	}
}
