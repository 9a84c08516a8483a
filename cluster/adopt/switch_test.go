package adopt

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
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
}

func TestPassKeepsTagsInARepositoryThatIsInUse(t *testing.T) {
	uses := map[string]func(s *fixture, image string){
		"pull": func(s *fixture, image string) {
			s.do(`add_pulls {pulls {repository: %q digest: %+q count: 1}}`, app, digestOfText(image).Bytes())
		},
		"push":      func(s *fixture, _ string) { s.push(app, "v3", "pushed here") },
		"migration": func(s *fixture, _ string) { s.do(`decide_store {name: "old" verdict: STORE_VERDICT_SETTLE}`) },
	}
	for source, request := range map[string]string{"distribution": "without_tags: true", "harbor": fromHarbor} {
		for name, use := range uses {
			t.Run(source+"/"+name, func(t *testing.T) {
				s := newFixture(t)
				image := &harborArtifact{body: s.put(app, "v2", s.image(app, "v1", "1")), tags: []string{"v1", "v2"}}
				h := &fakeHarbor{repositories: map[string][]*harborArtifact{app: {image}}}
				s.remote(h.handler())
				deleteFirstTag := func() {
					s.untag(app, image.tags[0])
					h.change(func() { image.tags = image.tags[1:] })
				}
				s.pass(request, "manifests: 1 blobs: 2 new_tags: 2")
				s.push(app+"/other", "v1", "another repository")
				deleteFirstTag()
				s.pass(request+" dry_run: true", "deleted_tags: 1 unchanged_tags: 1", "deleted "+app+" v1|would be deleted")
				s.pass(request, "deleted_tags: 1 unchanged_tags: 1", "deleted "+app+" v1|pontoon tag restore "+app+":v1")
				use(s, image.body)
				deleteFirstTag()
				if source == "distribution" && name != "migration" { // as in release 3ebf5cce
					s.pass(request, "deleted_tags: 1", "deleted "+app+" v2|pontoon tag restore")
					return
				}
				s.pass(request, "kept_tags: 1", "kept "+app+" v2|--delete-tags")
				s.pass(request+" delete_tags: true", "deleted_tags: 1", "deleted "+app+" v2|pontoon tag restore")
			})
		}
	}
}

func TestDeletedTagStaysRestorableWithoutATrashWindow(t *testing.T) {
	s := newFixture(t)
	s.image(app, "v1", "1")
	s.pass("", "manifests: 1 blobs: 2 new_tags: 1")
	s.wait(30 * units.Day)
	s.untag(app, "v1")
	res := s.pass("without_tags: true", "deleted_tags: 1", "deleted "+app+" v1")
	if got := fmt.Sprint(res.GetWarnings()); !strings.Contains(got, "garbage collection") {
		t.Errorf("got warnings %s", got)
	}
	for _, kept := range []bool{true, false} {
		s.wait(meta.AdoptedStay - units.Day)
		s.do(`tidy {}`)
		s.view(func(v *meta.View) {
			collectible, _, _, _, err := v.Untagged(meta.UntaggedCursor{}, 10, 100)
			must(t, err)
			row, err := v.Repository(app)
			must(t, err)
			values, _, err := v.History().Values(meta.Life{Repository: app, Created: row.GetCreated().GetIndex()}, "v1", nil, 1)
			must(t, err)
			if (len(collectible) == 0) != kept || values[0].Claims() != kept {
				t.Errorf("expected kept=%t, got %d collectible manifests, in the trash: %t", kept, len(collectible), values[0].Claims())
			}
		})
	}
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
