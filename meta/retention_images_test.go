package meta

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAReplacedImageKeepsItsLastTagUnderARuleForAllTags(t *testing.T) {
	c := newAdmissionFixture(t, "")
	c.must(c.put(app, c.build("old"), "sha-1", "latest"))
	c.must(c.put(app, c.build("new"), "sha-2", "latest"))
	period := 30 * units.Day
	rule := &metav1.RetentionRule{
		Name: "r", Repositories: []string{app}, Tags: []string{"*"}, KeepNewest: 2, DeleteAfter: new(int64), DeleteReplaced: &period,
	}
	for _, wantCommands := range []int{0, 0, 1} {
		r, err := c.view().Retention()
		c.must(err)
		r.Policy = &metav1.RetentionPolicy{Rules: []*metav1.RetentionRule{rule}}
		plan, err := r.Judge(app, func() error { return nil })
		c.must(err)
		if got := plan.Commands(1); len(got) != wantCommands {
			t.Errorf("got %v, want %d commands", got, wantCommands)
		}
		c.wall += 16 * units.Day
		c.must(c.text(`tidy {}`))
	}
}
