package console

import (
	"fmt"
	"net/http"
	"testing"
)

const retentionTab = "/ui/projects/shop/retention"

func TestKeepTheNewestDeletesTheOlderTags(t *testing.T) {
	d := newActionFixture(t)
	for i := range 7 {
		d.plain("shop/app", fmt.Sprint(i), fmt.Sprint("build-", i))
	}
	preview := d.submit(d.click(d.get(retentionTab), "New rule").form("preview", "name", "dev", "newest", "5"))
	preview.lists("shop/app:build-0", "shop/app:build-1")
	d.click(d.submit(preview.form("save")), "Dry run").has("Delete 2 tags")

	// A rule that only keeps tags still does after an edit.
	list := d.submit(d.previewRule("name", "keep", "tags", "*", "after", "", "newest", "6", "keep_only", "on").form("save"))
	d.submit(d.click(list, "Edit keep").form("preview", "newest", "7")).has("This rule only keeps")
}

func TestProjectAdminSetsTheSchedule(t *testing.T) {
	d := newActionFixture(t)
	d.submit(d.previewRule().form("save")).has("No schedule is set")
	form := d.click(d.get(retentionTab), "Set the schedule")
	d.submit(form.form("save-schedule", "approve_above", "0")).wantStatus(http.StatusBadRequest)
	p := d.submit(form.form("save-schedule", "schedule", "@daily", "approve_above", "50"))
	p.has("on the schedule @daily")
	p.lists("dev")
	d.submit(d.previewRule("name", "more").form("save")).has("on the schedule @daily")
	d.logIn("root").get("/ui/retention").has("There is no registry-wide schedule")
}

func TestTeamsUseTheSameRuleNameWithoutConflicts(t *testing.T) {
	d := newActionFixture(t)
	mine := d.previewRule().form("save")
	d.logIn("root")
	d.submit(d.previewRule("patterns", "bank/**").form("save"))
	d.logIn("ann")
	d.submit(mine).has("The rules were saved")
	d.logIn("root")
	d.submit(d.previewRule("patterns", "**").form("save"))
	d.get("/ui/retention").lists("dev", "dev", "dev")
	d.submit(d.get("/ui/retention/rule?rule=bank/dev&remove=1").form("save"))
	d.submit(d.get("/ui/retention/rule?rule=dev&remove=1").form("save")).lists("dev")
	d.submit(d.get("/ui/retention/rule?rule=dev&remove=1").form("save")).lists()
}

func TestNarrowingARegistryWideRuleDoesNotOverwriteAProjectsRule(t *testing.T) {
	d := newActionFixture(t)
	d.submit(d.previewRule("after", "", "newest", "6", "keep_only", "on").form("save"))
	d.logIn("root")
	d.submit(d.previewRule("patterns", "**").form("save"))
	d.submit(d.get("/ui/retention/rule?rule=dev").form("preview", "patterns", "shop/**")).has("another rule has this name")
}

func TestThePreviewOfAScheduleListsTheTagsToDelete(t *testing.T) {
	d := newActionFixture(t)
	for i := range 3 {
		d.plain("shop/app", fmt.Sprint(i), fmt.Sprint("build-", i))
	}
	rule := d.submit(d.click(d.get(retentionTab), "New rule").form("preview", "name", "dev", "newest", "2"))
	form := d.click(d.submit(rule.form("save")), "Set the schedule")
	d.submit(form.form("save-schedule-preview", "schedule", "@daily")).lists("shop/app:build-0")
	d.get(retentionTab).has("No schedule is set")
}
