package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// at applies commands at a wall time.
func (l timeline) at(wall int64, commands ...string) {
	l.t.Helper()
	for _, text := range commands {
		index, _ := l.Applied()
		if rejection := mustApply(l.t, l.State, wallEntry(l.t, index+1, wall, text))[0][0].GetRefusal(); rejection != nil {
			l.t.Fatalf("%s: %v", text, rejection)
		}
	}
}

// keepsNewest checks which tags keep.newest keeps in a repository.
func (l timeline) keepsNewest(repository string, n int32, want string) {
	l.t.Helper()
	l.view(func(v *View) {
		r, err := v.Retention()
		closed(l.t, err)
		r, err = r.Once(&metav1.RetentionRule{Name: "n", Repositories: []string{"**"}, Tags: []string{"*"}, KeepNewest: n, DeleteAfter: new(int64(0))})
		closed(l.t, err)
		j, err := r.Judge(repository, func() error { return nil })
		closed(l.t, err)
		var kept []string
		for _, verdict := range j.Verdicts {
			if !verdict.Remove {
				kept = append(kept, verdict.Name)
			}
		}
		if got := strings.Join(kept, " "); got != want || checkTimeIndex(v) != "" {
			l.t.Errorf("the %d newest of %s: got %q, want %q; %s", n, repository, got, want, checkTimeIndex(v))
		}
	})
}

func timelineAt(t *testing.T, version int) timeline {
	l := newTimeline(t)
	l.do(fmt.Sprintf(`raise_version {version: %d}`, version))
	return l
}

func TestLocalPushesKeepTheirOrderWhenRepeatedOrWhenTheClockIsSetBack(t *testing.T) {
	for _, version := range []int{version9, version10} {
		l := timelineAt(t, version)
		l.at(300, putTag("app", "a", "a"))
		l.at(200, putTag("app", "b", "b"))
		l.at(100, putTag("app", "c", "c"))
		l.at(400, putTag("app", "a", "a"))
		l.keepsNewest("app", 2, "b c")
		if version < version10 {
			l.do(`raise_version {version: 10}`)
		}
		l.at(50, putTag("app", "d", "d"))
		l.keepsNewest("app", 2, "c d")
	}
}

func TestTagsThatWereMirroredBeforeVersion10KeepTheirOrder(t *testing.T) {
	l := timelineAt(t, version9)
	for i, written := range []int64{30, 10, 20} {
		tag, wall := fmt.Sprint("t", written), 100+int64(i)
		l.at(wall, fmt.Sprintf(`envelope {provenance {time: %d relayed: true source: "far:app"}}`, written)+putTag("pulled", tag, tag))
		l.at(wall, fmt.Sprintf(`envelope {provenance {time: %d relayed: true}}`, written)+putTag("pushed", tag, tag))
		l.at(wall, `envelope {provenance {source: "hub:app"}}`+putTag("foreign", tag, tag))
		l.at(wall, fmt.Sprintf(`envelope {push_time {time: %d basis: PUSH_BASIS_RECORDED}}`, written)+putTag("early", tag, tag))
	}
	l.keepsNewest("pulled", 1, "t30")
	l.keepsNewest("pushed", 1, "t20 t30") // the sender's permissions are not known
	l.keepsNewest("foreign", 1, "t10 t20 t30")
	l.keepsNewest("early", 1, "t20") // the field has no effect yet
}

func TestAMirrorOfAnEarlierReleaseSetsThePushTimeOnlyWithDeletePermission(t *testing.T) {
	l := timelineAt(t, version10)
	l.do(`apply_policy {end_initial: true sections: "rules" policy {
		rules {name: "ann" who: "user:ann" role: "admin" repositories: "**"}
		rules {name: "dev" who: "user:dev" role: "developer" repositories: "**"}}}`)
	for _, user := range []string{"ann", "dev"} {
		l.at(100, putTag(user, "local", "local"))
		l.at(200, fmt.Sprintf(`envelope {actor {subject: "user:%s"} provenance {time: 50 relayed: true}}`, user)+putTag(user, "copy", "copy"))
	}
	l.keepsNewest("ann", 1, "local")
	l.keepsNewest("dev", 1, "copy")
}

func TestAPromotionUnderTheSameNameKeepsTheNewestBuilds(t *testing.T) {
	l := timelineAt(t, version10)
	promote := func(to, tag, body string) string {
		return fmt.Sprintf(`promote_content {repository: %q from: "dev" manifests: %+[3]q tags {tag: %[2]q digest: %+[3]q}}`, to, tag, digestOf(body).Bytes())
	}
	l.at(100, putTag("dev", "a", "a"), putTag("dev", "b", "b"), putTag("dev", "c", "c"))
	l.at(200, promote("copy", "c", "c"), promote("copy", "b", "b"), promote("copy", "a", "a"), promote("copy", "b", "b"))
	l.keepsNewest("copy", 1, "a c")
	l.at(300, promote("prod", "v1", "c"), promote("prod", "v2", "a"))
	l.keepsNewest("prod", 1, "v2")
}

func TestARestoredTagGetsItsPushTimeBack(t *testing.T) {
	l := timelineAt(t, version10)
	l.at(100, putTag("app", "old", "old"))
	l.at(200, putTag("app", "new", "new"), `delete_tag {repository: "app" tag: "old"}`)
	var life uint64
	l.view(func(v *View) { life = v.life("app").Created })
	l.at(300, fmt.Sprintf(`restore_content {repository: "app" life: %d tags {tag: "old" digest: %+q}}`, life, digestOf("old").Bytes()))
	l.keepsNewest("app", 1, "new old")
	l.view(func(v *View) {
		if got := FormatPushed(PushTimeOf(v.tag("app", "old"))); got != "100 300 recorded" {
			t.Errorf("a mirror would send %q", got)
		}
	})
}

func TestUndatedImportedTagsAndCachedTagsAreKept(t *testing.T) {
	l := timelineAt(t, version10)
	l.at(100, twoPasses()[1:3]...) // t has a date, and u has none
	l.keepsNewest("a/b", 1, "t u")

	l.do(`put_remote {remote {name: "hub" url: "https://hub.example.com" shared: true}}`, `set_proxy {proxy {repositories: "hub/**" remote: "hub" allow: "**"}}`)
	const proxy = `envelope {actor {name: "system:proxy" method: "system"}}`
	for _, tag := range []string{"v2", "v1"} {
		l.at(200, proxy+strings.Replace(putTag("hub/app", "", tag), `tags: ""`, "", 1),
			proxy+fmt.Sprintf(`follow_tag {repository: "hub/app" tag: %q digest: %+q}`, tag, digestOf(tag).Bytes()))
	}
	l.keepsNewest("hub/app", 1, "v1 v2")
	l.view(func(v *View) {
		if got := PushTimeOf(v.tag("hub/app", "v1")); got.GetBasis() != metav1.PushBasis_PUSH_BASIS_UNKNOWN {
			t.Errorf("an import from the cache would get %v", got)
		}
	})
}

func TestAMalformedPushTimeIsUnknown(t *testing.T) {
	for _, text := range []string{"x", "1 2", "0 0 recorded", "5 -2 recorded", "5 0 other", "5 0 unspecified", "99999999999999999999 0 recorded"} {
		if got := ParsePushed(text); got.GetBasis() != metav1.PushBasis_PUSH_BASIS_UNKNOWN {
			t.Errorf("%q: got %v", text, got)
		}
	}
}
