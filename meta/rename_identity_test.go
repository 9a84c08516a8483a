package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// smallRepository returns a state in which a/old has the image m. ann is the admin of a, and bob of b.
func smallRepository(t *testing.T, version int) *storyRunner {
	s := newStoryRunner(t)
	s.accept(`init version=%d
		term n=1 keep=200h
		rule name=a who=user:ann role=admin repos=a/** end
		rule name=b who=user:bob role=admin repos=b/**
		put repo=a/old digest=@m tags=v1,latest`, version)
	return s
}

func (s *storyRunner) renameTo(to string) {
	s.t.Helper()
	s.accept(`start_rename {from: "a/old" repository: %q}`, to)
	s.finishRename(to)
}

// reject runs a story line, whose error must start with kind.
func (s *storyRunner) reject(kind, line string) {
	s.t.Helper()
	if out := s.runEntry([]string{line}); !strings.HasPrefix(out, kind) {
		s.t.Errorf("%s: got %s, expected %s", line, out, kind)
	}
}

func revocationLine(as, pattern string, lift bool) string {
	return fmt.Sprintf(`set_revocation %s {revocation {what: REVOKED_IMAGE id: %s repositories: %q reason: "bad"} lift: %t}`,
		as, quoted(digestOf("m").Bytes()), pattern, lift)
}

func (s *storyRunner) wantRevoked(repository string, want bool) {
	s.t.Helper()
	if row := s.view().revoked(repository, metav1.Revoked_REVOKED_IMAGE, digestOf("m").Bytes()); (row != nil) != want {
		s.t.Errorf("the revocation in %s is %v", repository, row)
	}
}

func (s *storyRunner) wantOldNameServes(want string) {
	s.t.Helper()
	if got := s.view().Access().Resolve("a/old"); got != want {
		s.t.Errorf("a/old serves %s, expected %s", got, want)
	}
}

func TestRevocationsFollowARenamedRepository(t *testing.T) {
	for _, pattern := range []string{"a/old", "a/o*", "a/**"} {
		s := smallRepository(t, NewestVersion)
		s.accept("%s", revocationLine("as=user:ann", pattern, false))
		s.renameTo("b/new")
		s.accept(`remove_alias {name: "a/old"}
			delete_project {project: "a"}`)
		s.wantRevoked("b/new", true)
		s.wantRevoked("b/other", false)
		s.accept("%s", revocationLine("as=user:bob", "b/new", true))
		s.wantRevoked("b/new", false)
	}
}

func TestRenameKeepsTheOperatorsControlOfARevocation(t *testing.T) {
	s := smallRepository(t, NewestVersion)
	s.accept("%s\n%s", revocationLine("", "a/old", false), revocationLine("as=user:bob", "b/new", false))
	s.renameTo("b/new")
	s.reject("denied", revocationLine("as=user:bob", "b/new", true))
}

func TestARestoreThatUndoesARenameKeepsLaterRevocations(t *testing.T) {
	for _, then := range []string{"tidy", `remove_alias {name: "a/old"}`, "delete-repo repo=b/new limit=100"} {
		s := smallRepository(t, NewestVersion)
		s.accept("put repo=a/other digest=@m")
		earlier := s.backup()
		s.renameTo("b/new")
		s.accept("%s\n%s", revocationLine("", "b/**", false), then)
		s = s.restoredFrom(earlier, s.backup())
		s.wantRevoked("a/old", true)
		s.wantRevoked("a/other", false)
	}
}

func TestAnAliasEndsAndReturnsWithItsRenamedRepository(t *testing.T) {
	for between, want := range map[string]string{"tidy": "b/new", "put repo=a/old digest=@n": "a/old", `delete_project {project: "a"}`: "a/old"} {
		s := smallRepository(t, NewestVersion)
		s.renameTo("b/new")
		life := s.view().life("b/new").Created
		s.accept("delete-repo repo=b/new limit=100")
		s.wantOldNameServes("a/old")
		s.accept(`%s
			restore_repository {repository: "b/new" life: %d}
			restore_repository {repository: "b/new" life: %[2]d done: true}`, between, life)
		s.wantOldNameServes(want)
	}
}

func TestLaterRulesOfTheFormerProjectDoNotLockARenamedRepository(t *testing.T) {
	const protect = `set_project_protection {project: "a" protection {name: "p" tags: %q move: "nobody"}}`
	s := smallRepository(t, NewestVersion)
	s.accept(protect, "v*")
	s.renameTo("b/new")
	s.accept(protect, "*")
	s.accept("put repo=b/new digest=@n tags=latest,v2\nput repo=b/new digest=@o tags=latest")
	s.reject("immutable", "put repo=b/new digest=@o tags=v1")
	s.reject("immutable", "put repo=b/new digest=@o tags=v2")
	s.accept(`set_project_protection {project: "a" protection {name: "p"} edit: ENTRY_EDIT_DELETE}`)
	s.accept(protect, "v*")
	s.accept("put repo=b/new digest=@o tags=v1,v2")
}

func TestUpgradeCompletesEarlierRenames(t *testing.T) {
	for want, findings := range map[string]int{"b/new": 1, "a/old": 2} {
		s := smallRepository(t, versionOfRevocations)
		s.accept("protect name=releases repos=a/** tags=v* move=nobody\n%s", revocationLine("", "a/old", false))
		s.renameTo("b/new")
		s.wantRevoked("b/new", false)
		if want == "a/old" {
			s.clock += hour
			s.accept("delete-repo repo=b/new limit=100\nput repo=b/new digest=@unrelated")
		}
		if got, err := s.view().CheckUpgrade(0); len(got) != findings || err != nil {
			t.Errorf("the upgrade announces %v, %v", got, err)
		}
		s.accept("raise-version to=12")
		s.wantRevoked("b/new", true)
		s.wantOldNameServes(want)
		s.reject("immutable", "put repo=b/new digest=@n tags=v1")
	}
}

func TestRenameRespectsTheTrashQuota(t *testing.T) {
	s := fullRepository(t)
	s.accept(`raise-version to=12
		quota project=a held=2
		quota project=b held=2
		start_rename {from: "a/old" repository: "b/new"}`)
	s.reject("quota", `continue_rename {from: "a/old" repository: "b/new" limit: 300}`)
	s.accept(`cancel_rename {from: "a/old"}`)
	s.finishRename("b/new")
	s.renameTo("a/new")
}

func TestRenameChecksUntaggedImagesAgainstRulesThatDenyPulls(t *testing.T) {
	for rule, want := range map[string]string{"refuse_pulls: true": "denied", `refuse_pulls: true tags: "prod"`: "ok", "": "ok"} {
		c := newAdmissionFixture(t, `gates {name: "g" repositories: "b/**" severity: SEVERITY_HIGH `+rule+`}`)
		d := c.image("pinned")
		c.must(c.rename("b/app"))
		if want == "denied" {
			c.scan(d, vulnerability("CVE-1", "high", ""))
		}
		c.expect(c.do(RenameStep(app, "b/app")), want)
	}
}

func TestRenameIntoAnExistingRepositoryLosesNothing(t *testing.T) {
	const merge = `start_rename {from: "a/old" repository: "b/new" merge: true}`
	for _, canceledAfter := range []int{0, 3, 16} {
		s := fullRepository(t)
		s.accept("raise-version to=12\nput repo=b/new digest=@newer tags=latest,v2")
		before := s.view()
		s.accept(merge)
		s.reject("frozen", "put repo=b/new digest=@late")
		s.reject("conflict", `start_rename {from: "b/new" repository: "c/new"}`)
		for range canceledAfter {
			s.renameStep("b/new")
		}
		s.accept(`cancel_rename {from: "a/old"}`)
		s.finishRename("b/new")
		checkComplete(t, before, s.view(), "a/old")
		s.accept(merge)
		s.finishRename("b/new")
		s.wantOldNameServes("b/new")
		v := s.view()
		got, old := v.repository("b/new"), before.repository("a/old")
		if got.GetManifests() != old.GetManifests()+1 || got.GetTags() != 3 || len(rowsOf(v, rangePin)) != 1 {
			t.Errorf("the repository is %v, and was %v", got, old)
		}
		if Digest(v.tag("b/new", "latest").GetDigest()) != digestOf("newer") {
			t.Error("the newer tag was replaced")
		}
		s.accept("restore repo=b/new tag=v0")
		s.reject("immutable", "put repo=b/new digest=@newer tags=v1")
	}
	for tag, kind := range map[string]string{"v1": "conflict", "v0": "immutable"} {
		s := fullRepository(t)
		s.accept("raise-version to=12\nput repo=b/new digest=@other tags=%s\n"+merge, tag)
		s.reject(kind, `continue_rename {from: "a/old" repository: "b/new" limit: 300}`)
	}
}
