package server

import (
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// teamObjects returns objects whose secrets depend on n.
func teamObjects(n byte, tags string) string {
	secret, _ := policy.NewSecret(policy.KindRobot, [32]byte{n})
	return fmt.Sprintf(`
		objects {name: "team/far" remote {url: "far.test" user: %[2]q password {value: "hunter%[1]d"}}}
		objects {name: "team/dr" mirror {rule {repositories: "team/**" remote: "team/far" events: true tags: %[2]q}}}
		objects {name: "team/ci" webhook {url {value: "https://ci.test/hunter%[1]d"} secret {value: "hunter%[1]d"} tags: %[2]q}}
		objects {name: "team/keep" retention_rule {rule {tags: %[2]q keep_always: true}}}
		objects {name: "team/ci" robot {description: %[2]q secret {value: %[3]q}}}`, n, tags, secret)
}

func TestAnAuditorPreviewsWithoutLearningSecrets(t *testing.T) {
	const review = "dry_run: true review: true prune: true "
	for admin, pattern := range map[string]string{"root": "**", "lead": "team/**"} {
		f := newObjectFixture(t)
		f.apply(fmt.Sprintf(`source: "access"
			objects {name: "audit" access_rule {who: "user:auditor" role: "auditor" repositories: %q}}
			objects {name: "own" access_rule {who: "user:auditor" role: "admin" repositories: "own/**"}}`, pattern))
		wantPreview := func(tags string, changes int) {
			t.Helper()
			f.user = "auditor"
			right, err := f.try(review + teamObjects(2, tags))
			signtest.Must(t, err)
			if len(right.GetChanges()) != changes || strings.Contains(right.String(), "fingerprint") {
				t.Errorf("auditor of %s: expected %d changes without fingerprints, got %v", pattern, changes, right)
			}
			for _, guess := range []byte{1, 3} {
				if wrong, err := f.try(review + teamObjects(guess, tags)); !proto.Equal(right, wrong) {
					t.Errorf("auditor of %s: with other secrets: %v, %v", pattern, wrong, err)
				}
			}
		}
		wantPreview("a", 5)
		f.user = admin
		f.apply(teamObjects(1, "a"))
		f.apply(teamObjects(2, "a"))
		wantPreview("a", 0)
		wantPreview("b", 5)
		if listed := f.list().String(); !strings.Contains(listed, "far.test") || !strings.Contains(listed, "team/dr") ||
			!strings.Contains(listed, "ci.test") || strings.Contains(listed, "fingerprint") {
			t.Errorf("auditor of %s: listed %s", pattern, listed)
		}
		if _, err := f.try("review: true " + teamObjects(2, "b")); connect.CodeOf(err) != connect.CodePermissionDenied {
			t.Errorf("auditor of %s: without dry_run: %v", pattern, err)
		}
		f.Do(`revoke_secret {subject: "robot:team/ci"}`)
		wantPreview("a", 1)
	}
}

func TestSettingsThatWereChangedByHandAreSkipped(t *testing.T) {
	const cache = `objects {name: "team/hub/**" cache {remote: "team/far" allow: "**"}}`
	settings := func(host, secret string) string {
		return fmt.Sprintf(`objects {name: "team/far" remote {url: %[1]q user: "me" password {%[2]s}}}
			objects {name: "team/ci" webhook {url {value: "https://%[1]s"} secret {%[2]s}}}`, host, secret)
	}
	f := newObjectFixture(t)
	f.apply(settings("moved.test", `value: "hunter"`) + cache)
	f.Do(`remove_proxy {repositories: "team/hub/**"}`)
	f.Image("team/hub/app", "v1")
	res, err := f.try(`skip_conflicts: true objects {name: "shop" quota {tags: 1}}` + settings("far.test", "stored: true") + cache)
	if err != nil || len(res.GetChanges()) != 1 || len(res.GetSkipped().GetProblems()) != 3 {
		t.Errorf("with secrets that cannot be kept: %v, %v", res, err)
	}
	res, err = f.try(`skip_conflicts: true objects {name: "shop" quota {tags: 2}}` + cache)
	if err != nil || len(res.GetChanges()) != 1 || !strings.Contains(res.GetSkipped().String(), "has pushed images") {
		t.Errorf("with images at the prefix of a cache: %v, %v", res, err)
	}
}
