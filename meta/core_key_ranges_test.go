package meta

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestEachKeyRangeDeclaresItsRestoreBehavior checks that every prefix constant has exactly one complete row, and that no two
// collide.
func TestEachKeyRangeDeclaresItsRestoreBehavior(t *testing.T) {
	rows, names := map[byte]string{}, map[string]bool{}
	for _, r := range keyRanges() {
		if other, ok := rows[r.prefix]; ok {
			t.Errorf("%q and %q have the same prefix %#02x", other, r.name, r.prefix)
		}
		if r.name == "" || names[r.name] || r.onRestore == 0 {
			t.Errorf("range %#02x needs a unique name and a restore action", r.prefix)
		}
		rows[r.prefix], names[r.name] = r.name, true
	}
	files, err := filepath.Glob("*.go")
	closed(t, err)
	declared := 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		closed(t, err)
		for _, m := range regexp.MustCompile(`\b(range[A-Z]\w*) +(?:byte +)?= (\w+)`).FindAllStringSubmatch(string(source), -1) {
			r, err := strconv.ParseUint(m[2], 0, 8)
			if declared++; err != nil || rows[byte(r)] == "" {
				t.Errorf("%s of %s needs a row in a feature that is listed in core_features.go", m[1], file)
			}
		}
	}
	if declared != len(rows) {
		t.Errorf("%d prefixes are declared, and %d have a row: each constant needs its own value", declared, len(rows))
	}
}

func TestRestoreFollowsKeyRangeDeclarations(t *testing.T) {
	l := newTimeline(t)
	moment, to := imported(t, l.State), aRestoration
	to.Newest = imported(t, l.State)
	for _, r := range keyRanges() {
		if r.onRestore != restoreRewrite {
			closed(t, moment.Set(append([]byte{r.prefix}, "\xffthen"...), nil))
			closed(t, to.Newest.Set(append([]byte{r.prefix}, "\xffnewest"...), nil))
		}
	}
	v := restored(t, moment, to).View()
	defer v.Close()
	for _, r := range keyRanges() {
		var got string
		for key := range maps.Keys(rowsOf(v, r.prefix)) {
			if _, mark, ok := strings.Cut(key, "\xff"); ok && (mark == "then" || mark == "newest") {
				got += mark
			}
		}
		if want := map[restoreAction]string{restoreKeep: "then", restoreNewest: "newest"}[r.onRestore]; got != want {
			t.Errorf("%s: has the row of %q, expected %q", r.name, got, want)
		}
	}
}

func TestOneCommandEndsThePauseOfARestoredCluster(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 8}`, `set_retention {policy {schedule: "@daily"}}`)
	wants := func(want bool) {
		t.Helper()
		v := l.View()
		defer v.Close()
		s, _ := v.Schedule()
		if got, err := v.Paused(); got != want || (s.Doubt() != nil) != want {
			t.Errorf("paused: got %v, %v, and of retention %v; expected %v", got, err, s.Doubt(), want)
		}
	}
	const scheduled = `begin_run {repositories: "**" scheduled: true planned: 1099511627776}`
	restore := func(id string) {
		to := aRestoration
		to.ClusterID, to.Epoch = id, id
		l = timeline{restored(t, imported(t, l.State), to), t}
	}
	for _, id := range []string{"second", "third"} {
		wants(false)
		restore(id)
		l.expect(metav1.Kind_KIND_PRECONDITION, scheduled)
		if id == "third" { // a manual run does not end the pause
			l.do(`begin_run {repositories: "**" planned: 1099511627776}`)
		}
		wants(true)
		l.do(`resume_webhooks {}`, scheduled)
	}
	restore("fourth")
	l.do(`raise_incarnation {incarnation: 99 node_id: "n"}`, `resume_webhooks {}`)
	l.expect(metav1.Kind_KIND_PRECONDITION, scheduled)
}

func TestUpgradeDoesNotPauseClusterRestoredByFirstRelease(t *testing.T) {
	if paused(&metav1.System{Version: NewestVersion, Restored: &metav1.Restored{ClusterId: "c", Index: 7}}) {
		t.Error("is paused")
	}
}
