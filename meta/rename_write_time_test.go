package meta

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta/units"
)

func TestARenameSupersedesAPredecessorThatHasLeftTheTrash(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners)
	c.must(c.move(c.image("successor")))
	c.wall += units.Hour
	const name = "team/earlier"
	c.must(c.put(name, c.indexOf(), "prod"))
	predecessor := ProvenanceOf(c.view().tag(name, "prod")).GetTime()
	c.must(c.text(`delete_repository {repository: %q limit: 100}`, name))
	for range 10 {
		c.wall += units.Day
		c.must(c.text(`tidy {}`))
	}
	if c.view().hasPrefix(livesPrefix(name)) {
		t.Fatal("the repository is still in the trash")
	}
	c.must(c.rename(name))
	if got := ProvenanceOf(c.view().tag(name, "prod")).GetTime(); got <= predecessor {
		t.Errorf("the moved tag was written at %d, and the predecessor's tag at %d", got, predecessor)
	}
}

func TestVersion12KnowsTheNamesThatWereVacatedEarlier(t *testing.T) {
	s := smallRepository(t, version11)
	s.renameTo("b/new")
	s.accept(`delete_repository {repository: "b/new" limit: 100}`)
	backup := s.backup()
	s.accept("raise_version {version: 12}\n%s", ldapLogin("cid", "1"))
	restored := s.restoredFrom(backup, s.backup())
	restored.accept("tidy")
	for way, s := range map[string]*storyRunner{"finalized": s, "restored": restored} {
		for _, name := range []string{"a/old", "b/new"} {
			if !s.view().hasPrefix(nameKey(nil, rangeVacatedName, name)) {
				t.Errorf("%s: %s is not recorded", way, name)
			}
		}
		s.wantOldNameServes("a/old")
	}
}
