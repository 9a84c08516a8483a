package lifecycle

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
)

// setProject gives a project the rule r, which deletes the tags dev-*, and further fields of a policy.
func (w *harness) setProject(project, more string) {
	w.t.Helper()
	w.do(`set_retention {revision: %d project: %q policy {%s rules {name: "r" repositories: "%[2]s/**" tags: "dev-*" delete_after: 0}}}`, w.revision(), project, more)
}

func (w *harness) revision() uint64 {
	v := w.state.View()
	defer v.Close()
	s, err := v.Schedule()
	w.must(err)
	return s.State.GetRevision()
}

// wantTags runs the due schedules, and then checks the tags of a repository that do not start with new.
func (w *harness) wantTags(k Keeper, repository, want string) {
	w.t.Helper()
	w.must(k.retain(w.t.Context()))
	var got []string
	w.must(w.View(w.t.Context(), meta.Read{}, func(v *meta.View) error {
		tags, _, err := v.Tags(repository, "", 100)
		for _, tag := range tags {
			if !strings.HasPrefix(tag.Name, "new") {
				got = append(got, tag.Name)
			}
		}
		return err
	}))
	if strings.Join(got, " ") != want {
		w.t.Errorf("%s has %q, expected %q", repository, got, want)
	}
}

func TestProjectScheduleRunsWithoutTheRegistrys(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		w.do(`set_retention {revision: 1 policy {rules {name: "r" repositories: "**" tags: "dev-0" keep_always: true}
			rules {name: "old" repositories: "**" tags: "old-*" delete_after: 0}}}`)
		w.setProject("a", `schedule: "@every 24h" rules {name: "old" repositories: "a/**" tags: "old-0" keep_always: true}`)
		w.setProject("b", "")
		for _, repository := range []string{"a/x", "b/x"} {
			w.push(repository, "dev", 2)
			w.push(repository, "old", 2)
		}
		w.wantTags(k, "a/x", "dev-0 dev-1 old-0 old-1")
		w.passDay()
		w.wantTags(k, "a/x", "dev-0 old-0")
		w.wantTags(k, "b/x", "dev-0 dev-1 old-0 old-1")
		w.want("[2]", "")
	})
}

func TestRegistryScheduleLeavesSelfScheduledRules(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		w.setProject("a", `schedule: "@every 48h"`)
		w.setProject("b", "")
		for _, repository := range []string{"a/x", "b/x"} {
			w.push(repository, "new", 4)
			w.push(repository, "dev", 1)
			w.push(repository, "old", 1)
		}
		w.passDay()
		w.wantTags(k, "a/x", "dev-0")
		w.wantTags(k, "b/x", "")
		w.passDay()
		w.wantTags(k, "a/x", "")
	})
}

func TestProjectScheduleHasTheSafeguards(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		w.do(`set_retention {revision: 1}`)
		w.setProject("a", `schedule: "@every 24h"`)
		w.setProject("b", `schedule: "@every 24h" approve_above: 100`)
		w.push("a/x", "dev", 1)
		w.push("b/x", "dev", 12)
		w.passDay()
		if w.loseLeaderAt = 1; k.retain(w.t.Context()) == nil {
			t.Fatal("no leader was lost")
		}
		w.wantTags(k, "a/x", "dev-0")
		w.want("[12 0]", "more than 10 % of the tags of a, and is paused there until you run `pontoon retention run 'a/**'`")
		w.do(`begin_run {repositories: "a/**"}`)
		w.want("[0 12 0]", "")

		w.push("a/x", "new", 9)
		w.push("b/x", "dev", 1)
		w.jump = 400 * day
		w.passDay()
		w.wantTags(k, "a/x", "dev-0")
		w.do(`begin_run {repositories: "a/**"}`)
		w.wantTags(k, "a/x", "")
		w.wantTags(k, "b/x", "dev-0")
		w.want("[1 0 0 12 0]", "retention in b is paused until an admin of the project runs")
		w.do(`begin_run {repositories: "**"}`)
		w.wantTags(k, "b/x", "")
	})
}

func TestFrequentRunsOfOneProjectKeepTheHistoryOfOthers(t *testing.T) {
	withHarness(t, func(w *harness, _ Keeper) {
		w.do(`begin_run {repositories: "a/**"}`)
		for range 1001 {
			w.do(`begin_run {repositories: "b/**"}`)
		}
		w.want("["+strings.Repeat("0 ", 100)+"0]", "")
	})
}

func TestRunsOfManyProjectsDoNotHideARegistryWideRun(t *testing.T) {
	withHarness(t, func(w *harness, _ Keeper) {
		w.do(`begin_run {repositories: "**"}`)
		for i := range 1000 {
			w.do(`begin_run {repositories: "p%d/**"}`, i)
		}
		w.want("["+strings.Repeat("0 ", 1000)+"0]", "")
	})
}
