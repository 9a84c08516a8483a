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
