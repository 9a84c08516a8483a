package adopt

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const fromHarbor = `harbor: "harbor"`

// switchFromHarbor imports one tag, and then creates a rule that replicates to Harbor.
func (s *fixture) switchFromHarbor() (_ *fakeHarbor, warnings []string) {
	h := &fakeHarbor{repositories: map[string][]*harborArtifact{app: {{body: s.image(app, "", "1"), tags: []string{"v1"}}}}}
	s.remote(h.handler())
	warnings = s.pass(fromHarbor, "manifests: 1 blobs: 2 new_tags: 1").GetWarnings()
	s.do(`put_remote {remote {name: "harbor"}}`)
	s.do(`create_mirror {name: "rollback" rule {repositories: "**" remote: "harbor" remote_repositories: "**"}}`)
	return h, warnings
}

func TestPassDeletesNoTagsAfterTheSwitch(t *testing.T) {
	s := newFixture(t)
	h, _ := s.switchFromHarbor()
	h.change(func() { h.repositories[app][0].tags = nil })
	s.pass(fromHarbor, "kept_tags: 1", "kept "+app+" v1|pontoon tag delete")
	s.do(`steer_mirror {name: "rollback" steering: STEERING_PAUSE}`)
	s.pass(fromHarbor, "kept_tags: 1", "kept "+app+" v1|pontoon tag delete")
	s.do(`remove_mirror {name: "rollback"}`)
	s.pass(fromHarbor, "kept_tags: 1", "kept "+app+" v1|pontoon tag delete")
	s.do(`decide_store {name: "old" verdict: STORE_VERDICT_SETTLE}`)
	s.pass(fromHarbor, "kept_tags: 1", "kept "+app+" v1|pontoon tag delete")
	s.pass(fromHarbor+" delete_tags: true", "deleted_tags: 1")
}

func TestPassDeletesNoTagsAfterAPullFromPontoon(t *testing.T) {
	s := newFixture(t)
	pulled := &harborArtifact{body: s.image(app, "", "1"), tags: []string{"v1"}}
	unused := &harborArtifact{body: s.image(app, "", "2"), tags: []string{"v2"}}
	h := &fakeHarbor{repositories: map[string][]*harborArtifact{app: {pulled, unused}}}
	s.remote(h.handler())
	s.pass(fromHarbor, "manifests: 2 blobs: 3 new_tags: 2")
	h.change(func() { unused.tags = nil })
	s.pass(fromHarbor, "deleted_tags: 1 unchanged_tags: 1")
	s.do(`add_pulls {pulls {repository: %q digest: %+q count: 1}}`, app, digestOfText(pulled.body).Bytes())
	h.change(func() { pulled.tags = nil })
	s.pass(fromHarbor, "kept_tags: 1", "kept "+app+" v1|--delete-tags")
}

func TestPassDeletesNoTagsIfARuleMayHaveEndedBeforeTheUpgrade(t *testing.T) {
	s := newFixtureBeforeUpgrade(t)
	h, _ := s.switchFromHarbor()
	h.change(func() { h.repositories[app][0].tags = nil })
	for _, command := range []string{`remove_mirror {name: "rollback"}`, `raise_version {version: 12}`} {
		s.do("%s", command)
		s.pass(fromHarbor, "kept_tags: 1", "kept "+app+" v1|--delete-tags")
	}
}

func TestPassDeletesNoTagsIfTooManyRulesHaveEnded(t *testing.T) {
	s := newFixture(t)
	h, _ := s.switchFromHarbor()
	h.change(func() { h.repositories[app][0].tags = nil })
	for i := range 100 {
		s.do(`create_mirror {name: "other/out" rule {repositories: "other/app%d" remote: "harbor" remote_repositories: "app"}}`, i)
		s.do(`remove_mirror {name: "other/out"}`)
	}
	s.do(`remove_mirror {name: "rollback"}`)
	s.pass(fromHarbor, "kept_tags: 1", "kept "+app+" v1|--delete-tags")
}

func TestPassWarnsThatPullsNeedTheUpgrade(t *testing.T) {
	if _, got := newFixtureBeforeUpgrade(t).switchFromHarbor(); !strings.Contains(fmt.Sprint(got), "pontoon cluster finalize") {
		t.Errorf("got %q", got)
	}
}

func TestPassSkipsARepositoryWhoseDeletionWouldBeUnknown(t *testing.T) {
	s := newFixtureBeforeUpgrade(t)
	h, _ := s.switchFromHarbor()
	addRepository := func(name string, after time.Duration) {
		s.date = time.Now().Add(after)
		h.change(func() {
			h.repositories[name] = []*harborArtifact{{body: s.image(name, "", name), tags: []string{"v1"}}}
		})
	}
	addRepository("team/gone", time.Minute)
	s.wait(int64(12 * time.Hour))
	s.do(`raise_version {version: 12}`)
	addRepository("team/late", 24*time.Hour)
	s.pass(fromHarbor, "manifests: 1 blobs: 1 new_tags: 1 unchanged_tags: 1", "kept team/gone|--reimport-deleted")
	s.expectTags("team/gone", nil)
}

func TestPassRevivesNothingAfterTheMigration(t *testing.T) {
	s := newFixture(t)
	s.do(`adopt_store {name: "old"}`)
	leak := s.push(app, "leak", s.image(app, "leak", "secret"))
	s.do(`decide_store {name: "old" verdict: STORE_VERDICT_SETTLE}`)
	s.do(`delete_manifest {repository: %q digest: %+q for_ever: true}`, app, digestOfText(leak).Bytes())
	s.pass("", "unchanged_tags: 1")
}

func TestPassRevivesNothingIfTheOldClockIsAhead(t *testing.T) {
	s := newFixture(t)
	s.do(`adopt_store {name: "old"}`)
	s.date = time.Now().Add(time.Hour)
	leak := s.push(app, "leak", s.image(app, "leak", "secret"))
	s.do(`delete_manifest {repository: %q digest: %+q for_ever: true}`, app, digestOfText(leak).Bytes())
	s.pass("", "kept_tags: 1", "kept "+app+" leak|deleted here", manifestNote(noteKept, leak, ""))
	if s.manifest(leak) != nil {
		t.Error("the deleted image was imported")
	}
}
