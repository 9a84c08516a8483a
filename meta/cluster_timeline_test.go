package meta

import (
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestTimelinesAndClientChanges covers META-25.
func TestTimelinesAndClientChanges(t *testing.T) {
	const (
		client = `envelope {actor {method: "socket"}} `
		freeze = `set_freeze {repositories: "app" reason: "test" ttl: 3600000000000}`
	)
	l := newTimeline(t)
	expect := func(timelines int, after, changed uint64) {
		t.Helper()
		v := l.View()
		defer v.Close()
		clock, all, err := v.Timelines()
		if err != nil || len(all) != timelines || clock.GetChangedIndex() != changed || (timelines > 0 && all[timelines-1].GetAfter() != after) {
			t.Fatalf("got %v, %v, %v; expected %d timelines, the last after %d, and a change at %d", clock, all, err, timelines, after, changed)
		}
	}
	l.do(`raise_version {version: 11}`, client+freeze)
	expect(0, 0, 0)
	l.do(client + `raise_version {version: 12}`)
	expect(1, 4, 0)
	l.do(client + freeze)
	expect(1, 4, 6)
	l.do(`envelope {actor {method: "system"}} `+freeze, client+`request_cycle {}`)
	l.expect(metav1.Kind_KIND_INVALID, client+`set_freeze {}`)
	expect(1, 4, 6)

	for i := range maxTimelines + 1 {
		index, term := l.Applied()
		e := entryOf(t, index+3, &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Limit: 1}}})
		e.Term = term + 1
		mustApply(t, l.State, LogEntry{Index: index + 2, Term: e.Term}, e)
		expect(min(i+2, maxTimelines), index, 6)
	}
}

func TestARotationWithAnOverlapIsARevocation(t *testing.T) {
	l := newRobotTimeline(t)
	l.do(raiseTo11, `raise_version {version: 12}`)
	for i, options := range []string{"", "others_expire: 9000000000000000000"} {
		l.do(issueTo("a/ci", "new"+options, options))
		v := l.View()
		clock, _, err := v.Timelines()
		v.Close()
		if err != nil || (clock.GetRevokedWallTime() != 0) != (i == 1) {
			t.Errorf("%q: got %v, %v", options, clock, err)
		}
	}
}

func TestAnImportThatTakesAccessAwayIsARevocation(t *testing.T) {
	importing := func(expires int64) string {
		return fmt.Sprintf(`import_credentials {changes {credential {name {source: "h" kind: "cli-secret" name: "oli"} subject: "user:oli@corp"
			login: "oli" fingerprint: "%032d" hash {scheme: "a" sealed: "3"} expires: %d} account {source: "corp" id: "1" groups: "a"}}}`, 3, expires)
	}
	noting := func(method, groups string) string {
		return fmt.Sprintf(`envelope {actor {name: "system:test" method: %q}}
			note_account {subject: "user:oli@corp" account {source: "corp" id: "1" groups: [%s]}}`, method, groups)
	}
	const late = 8e18
	for name, c := range map[string]struct {
		expires int64
		command string
		revokes bool
	}{
		"ended":                 {late, importing(1), true},
		"shortened":             {late, importing(late - 1), true},
		"a first expiry":        {0, importing(late), true},
		"renewed":               {late, importing(late + 1), false},
		"no expiry":             {late, importing(0), false},
		"a group is removed":    {late, noting("socket", `"b"`), true},
		"a group is added":      {late, noting("socket", `"a", "b"`), false},
		"a recheck of a source": {late, noting("system", `"b"`), false},
	} {
		l := newTimeline(t)
		l.do(`raise_version {version: 12}`, importing(c.expires), c.command)
		v := l.View()
		clock, _, err := v.Timelines()
		v.Close()
		if err != nil || (clock.GetRevokedWallTime() != 0) != c.revokes {
			t.Errorf("%s: got %v, %v", name, clock, err)
		}
	}
}
