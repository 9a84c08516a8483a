package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func createMirrorVerb(c *metav1.Command, a args) {
	rule := &metav1.MirrorRule{Repositories: a.str("repos"), Remote: a.str("remote"), RemoteRepositories: a.str("repos"), Events: true}
	c.Kind = &metav1.Command_CreateMirror{CreateMirror: &metav1.CreateMirror{Name: a.str("name"), Rule: rule}}
}

func removeMirrorVerb(c *metav1.Command, a args) {
	c.Kind = &metav1.Command_RemoveMirror{RemoveMirror: &metav1.RemoveMirror{Name: a.str("name")}}
}

func steerMirrorVerb(c *metav1.Command, a args) {
	steering := metav1.Steering(metav1.Steering_value["STEERING_"+strings.ToUpper(a.str("how"))])
	c.Kind = &metav1.Command_SteerMirror{SteerMirror: &metav1.SteerMirror{Name: a.str("name"), Steering: steering}}
}

func advanceMirrorVerb(c *metav1.Command, a args) {
	c.Kind = &metav1.Command_AdvanceMirror{AdvanceMirror: &metav1.AdvanceMirror{
		Name: a.str("name"), Revision: uint64(a.num("revision")), Cursor: &metav1.Cursor{Index: uint64(a.num("cursor"))},
		Setbacks: []*metav1.Setback{{Task: &metav1.MirrorTask{Repository: "a/x", Reference: a.str("failed")}}},
	}}
}

// mirrorLog returns a log with mirror commands, in which a tag moves while the clock stands still.
func mirrorLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=8
term n=1
remote name=r
mirror name=a/m repos=a/** remote=r
put repo=a/x digest=@m tags=v1
put repo=a/x digest=@n tags=v1
delete-tag repo=a/x tag=v1
advance-mirror name=a/m revision=4 cursor=6 failed=v1
steer-mirror name=a/m how=run
steer-mirror name=a/m how=forget
steer-mirror name=a/m how=pause
mirror name=all repos=** remote=r
remove-mirror name=all
`)
}

func TestMirrorsAreBoundedForEachProjectAndForTheCluster(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=8\nterm n=1\nremote name=r")
	refused := func(project int) {
		t.Helper()
		if got := s.runEntry([]string{fmt.Sprintf("mirror name=p%d/more repos=p%[1]d/** remote=r", project)}); !strings.Contains(got, "too_large") {
			t.Errorf("one more for project %d: %s", project, got)
		}
	}
	for i := range maxMirrors {
		if s.must(fmt.Sprintf("mirror name=p%d/m%d repos=p%[1]d/** remote=r", i/maxProjectMirrors, i)); i == maxProjectMirrors {
			refused(0)
		}
	}
	refused(maxMirrors)
}
