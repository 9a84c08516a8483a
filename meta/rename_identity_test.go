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

func TestDeletingAProjectDeletesItsInheritedTags(t *testing.T) {
	for version, want := range map[int]int{version11: 1, version12: 0} {
		s := smallRepository(t, version)
		s.accept(`protect name=releases repos=a/** tags=v* move=nobody`)
		s.renameTo("b/new")
		s.accept(`delete-repo repo=b/new limit=100`)
		s.clock += 201 * hour
		s.accept(`tidy
			delete_project {project: "b"}`)
		if left := rowsOf(s.view(), rangeInheritedTag); len(left) != want {
			t.Errorf("version %d keeps %v, expected %d rows", version, left, want)
		}
	}
}

func TestUpgradeCompletesEarlierRenames(t *testing.T) {
	for want, findings := range map[string]int{"b/new": 1, "a/old": 2} {
		s := smallRepository(t, version11)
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

func TestARestoreFindsARenamedRepositoryThatWasOrIsDeleted(t *testing.T) {
	for _, trashed := range []bool{true, false} {
		s := smallRepository(t, NewestVersion)
		life := s.view().life("a/old").Created
		if trashed {
			s.accept("delete-repo repo=a/old limit=100")
		}
		earlier := s.backup()
		s.accept(`restore_repository {repository: "a/old" life: %d}
			restore_repository {repository: "a/old" life: %[1]d done: true}`, life)
		s.renameTo("b/new")
		s.accept(`remove_alias {name: "a/old"}`+"\n%s", revocationLine("", "b/new", false))
		if !trashed {
			s.accept("delete-repo repo=b/new limit=100")
			s.clock += 1000 * hour
			s.accept("tidy\ntidy\n" + `delete_project {project: "b"}`)
		}
		s.restoredFrom(earlier, s.backup()).wantRevoked("a/old", true)
	}
}

func TestARestoreThatRaisesTheVersionKeepsRenamedTagsProtected(t *testing.T) {
	s := smallRepository(t, version11)
	s.accept("protect name=releases repos=a/** tags=v* move=nobody")
	s.renameTo("b/new")
	earlier := s.backup()
	s.accept("raise-version to=12")
	s = s.restoredFrom(earlier, s.backup())
	s.reject("immutable", "put repo=b/new digest=@n tags=v1")
	s.accept("tidy")
	s.reject("immutable", "put repo=b/new digest=@n tags=v1")
}

const (
	protectInA       = `set_project_protection %s {project: "a" protection {name: "p" %s}}`
	immutableV       = `tags: "v*" move: "nobody"`
	releaseInherited = `set_project_protection %s {project: %q protection {name: "inherited:b/new"} edit: ENTRY_EDIT_DELETE}`
)

func TestOnlyAnAdminOfTheNewNameReleasesTheTagsOfARenamedRepository(t *testing.T) {
	const move = "put as=user:bob repo=b/new digest=@o tags="
	for _, edit := range []string{
		`protection {name: "p"} edit: ENTRY_EDIT_DELETE`,
		`protection {name: "p" tags: "x" move: "nobody"}`,
		`protection {name: "p" tags: "v*" move: "user:bob"}`,
		`protection {name: "p" tags: "v*" delete: "nobody"}`,
		`protection {name: "p" tags: "v*" except_tags: "v*" move: "nobody"}`,
	} {
		for _, as := range []string{"as=user:ann", ""} {
			s := smallRepository(t, NewestVersion)
			s.accept(protectInA, "as=user:ann", immutableV)
			s.renameTo("b/new")
			s.accept(`set_project_protection %s {project: "a" %s}`, as, edit)
			s.accept("put repo=b/new digest=@n tags=v2")
			if as != "" {
				s.reject("immutable", move+"v1")
				s.reject("immutable", move+"v2")
				s.reject("unknown", fmt.Sprintf(releaseInherited, as, "a"))
				s.accept(releaseInherited, "as=user:bob", "b")
				s.accept(protectInA, as, immutableV)
			}
			s.accept(move + "v1,v2")
		}
	}
	s := smallRepository(t, NewestVersion)
	s.accept(protectInA, "", immutableV)
	s.renameTo("b/new")
	s.reject("denied", fmt.Sprintf(releaseInherited, "as=user:bob", "b"))
	s.accept(releaseInherited, "", "b")
	s.accept(move + "v1")
}

//test:norace
func TestRenamesAddNoWorkToUnrelatedChanges(t *testing.T) {
	s := smallRepository(t, NewestVersion)
	s.accept(protectInA, "", immutableV)
	create := &metav1.Command{Kind: &metav1.Command_CreateProject{CreateProject: &metav1.CreateProject{Project: "c"}}}
	allocations := func() float64 {
		v := s.view()
		return testing.AllocsPerRun(3, func() {
			if _, err := v.Try(create); err != nil {
				t.Fatal(err)
			}
		})
	}
	before := allocations()
	for i := range 50 {
		s.accept(`put repo=a/r%d digest=@m
			start_rename {from: "a/r%[1]d" repository: "b/r%[1]d"}
			continue_rename {from: "a/r%[1]d" repository: "b/r%[1]d" limit: 300}`, i)
	}
	if after := allocations(); after > before+200 {
		t.Errorf("creating a project makes %v allocations, and made %v before the renames", after, before)
	}
	s.accept("%s\n%s", revocationLine("", "a/**", false), revocationLine("", "b/**", false))
	s.accept(`start_rename {from: "a/old" repository: "b/new"}`)
	tx, _, err := s.view().try([]*metav1.Command{RenameStep("a/old", "b/new")})
	_, written := tx.buf.writes[string(revocationKey(nil, metav1.Revoked_REVOKED_IMAGE, digestOf("m").Bytes()))]
	if written || err != nil {
		t.Errorf("an unchanged revocation was written: %t, %v", written, err)
	}
}

func TestUpgradeFindsTheRevocationsOfRenamesWithoutAnAlias(t *testing.T) {
	for want, wait := range map[string]int64{" in c/new": 0, " in a/old": renameKept + hour} {
		s := smallRepository(t, version11)
		s.accept("%s", revocationLine("", "a/old", false))
		s.renameTo("b/new")
		s.accept(`start_rename {from: "b/new" repository: "c/new"}
			continue_rename {from: "b/new" repository: "c/new" limit: 300}
			remove_alias {name: "a/old"}
			remove_alias {name: "b/new"}`)
		s.clock += wait
		s.accept("tidy")
		if got, err := s.view().CheckUpgrade(0); len(got) != 1 || !strings.HasSuffix(got[0].Message, want) {
			t.Errorf("the upgrade announces %v, %v", got, err)
		}
		s.accept("raise-version to=12")
		s.wantRevoked("c/new", wait == 0)
	}
}

func TestACacheCannotCoverAnAlias(t *testing.T) {
	const create = `set_proxy {proxy {repositories: %q remote: "hub" allow: "**"}}`
	for version, want := range map[int]string{version11: "ok", NewestVersion: "conflict proxy: a/** includes a/old"} {
		s := smallRepository(t, version)
		s.renameTo("b/new")
		s.accept("remote name=hub\n"+create, "a/old/**")
		s.reject(want, fmt.Sprintf(create, "a/**"))
	}
	s := smallRepository(t, NewestVersion)
	s.renameTo("b/new")
	life := s.view().life("b/new").Created
	s.accept("remote name=hub\ndelete-repo repo=b/new limit=100\n"+create, "a/**")
	s.accept(`restore_repository {repository: "b/new" life: %d}
		restore_repository {repository: "b/new" life: %[1]d done: true}`, life)
	s.wantOldNameServes("a/old")
}

func TestUpgradeDeletesAnAliasThatACacheCovers(t *testing.T) {
	s := smallRepository(t, version11)
	s.renameTo("b/new")
	s.accept(`remote name=hub
		set_proxy {proxy {repositories: "a/**" remote: "hub" allow: "**"}}`)
	s.wantOldNameServes("b/new")
	if got, err := s.view().CheckUpgrade(0); len(got) != 1 || !strings.HasSuffix(got[0].Message, "a/old") {
		t.Errorf("the upgrade announces %v, %v", got, err)
	}
	s.accept("raise-version to=12")
	s.wantOldNameServes("a/old")
}

func TestUpgradeFindsALiftedRevocationWhoseNameIsInUse(t *testing.T) {
	for _, pattern := range []string{"a/old", "a/**"} {
		s := smallRepository(t, version11)
		s.accept("%s", revocationLine("", pattern, false))
		s.renameTo("b/new")
		s.accept(`remove_alias {name: "a/old"}`)
		s.clock += renameKept + hour
		s.accept("tidy\nput repo=a/old digest=@unrelated")
		if got, err := s.view().CheckUpgrade(0); len(got) != 1 || !strings.HasSuffix(got[0].Message, " in b/new") {
			t.Errorf("%s: the upgrade announces %v, %v", pattern, got, err)
		}
	}
}
