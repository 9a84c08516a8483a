package console

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const shopRetention = "/ui/retention?repositories=shop/**"

// previewRule fills in a new rule that deletes dev-* at any age.
func (d *actionFixture) previewRule(typed ...string) testPage {
	d.t.Helper()
	return d.submit(d.click(d.get(shopRetention), "New rule").form("preview", append([]string{"name", "dev", "tags", "dev-*", "after", "0"}, typed...)...))
}

func TestARuleIsPreviewedSavedEditedAndRemoved(t *testing.T) {
	d := newActionFixture(t)
	first := d.plain("shop/app", "1", "dev-1").Digest.String()
	d.plain("shop/app", "2", "dev-2")
	preview := d.previewRule("newest", "1")
	preview.lists("shop/app:dev-1")
	d.get(shopRetention).has("no rules that you have permission to view")
	d.loseAndRetry(preview.form("save")).has("already have these settings", "Keeps the newest 1")
	d.wantTag("dev-1", first)

	edit := d.click(d.get(shopRetention), "Edit dev").form("preview", "pulled", "1.5")
	list := d.submit(d.submit(edit).form("save"))
	list.has("The rules were saved", "Keeps the newest 1", "within 36 hours")
	list.lists("dev")
	d.previewRule("name", "x", "after", "", "newest", "1", "keep_only", "on").has("This rule only keeps")
	d.previewRule("name", "x", "keep_only", "on").has("Clear one of the two fields")
	d.click(list, "Dry run").offersNo("run-plan")
	d.previewRule().has("another rule has this name")
	d.previewRule("name", "x", "newest", "1.5").has("1.5 is not a valid value")
	d.previewRule("name", "x", "after", "1e9").has("1e9 is not a valid value")

	remove := d.click(list, "Remove dev").form("save")
	d.submit(remove).has("The rules were saved", "no rules that you have permission to view")
	d.submit(remove).has("already have these settings")
}

func TestRuleSaveDetectsConcurrentChange(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "1", "dev-1")
	mine := d.previewRule().form("save")
	d.logIn("root")
	d.submit(d.previewRule("name", "all", "patterns", "**", "tags", "tmp").form("save"))
	d.logIn("ann")
	p := d.submit(mine)
	p.has("your change was not applied")
	d.get(shopRetention).lists()
	d.submit(p.form("save")).lists("dev")
	d.logIn("root")
	d.get(shopRetention).lists("all", "dev")
}

func TestEachFieldOfARuleSurvivesItsForm(t *testing.T) {
	want := &metav1.RetentionRule{
		Name: "r", Repositories: []string{"a/**", "b/c"}, ExceptRepositories: []string{"a/x"}, Tags: []string{"*"}, ExceptTags: []string{"v*", "w"},
		KeepAlways: true, KeepNewest: 3, KeepLastPulled: 4, CountImages: true,
		KeepPushed: int64(time.Second), KeepPulled: int64(3650*24*time.Hour + 7*time.Minute), DeleteAfter: new(int64(0)),
		DeleteReplaced: new(int64(time.Hour)),
	}
	for fields, i := want.ProtoReflect().Descriptor().Fields(), 0; i < fields.Len(); i++ {
		if !want.ProtoReflect().Has(fields.Get(i)) {
			t.Errorf("%s needs a place in the form, or editing a rule drops it", fields.Get(i).Name())
		}
	}
	page := &rulePage{Form: formOfRule(want)}
	typed := map[string]string{}
	for _, f := range append(page.Fields(), page.AdvancedFields()...) {
		typed[f.Name] = f.Value
	}
	if got, err := parseRule(func(name string) string { return typed[name] }); err != nil || !proto.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestARunRemovesOnlyWhatItsPlanListedAndIsUndone(t *testing.T) {
	d := newActionFixture(t)
	image := d.plain("shop/app", "1", "dev-1", "dev-2", "v1").Digest.String()
	plan := d.click(d.submit(d.previewRule().form("save")), "Dry run")
	plan.has("Delete 2 tags")
	newer := d.plain("shop/app", "2", "dev-2", "dev-3").Digest.String()

	run := d.submit(plan.form("run-plan"))
	run.has("Tags deleted: 1", "written since the plan")
	d.wantTag("dev-1", "")
	d.wantTag("dev-2", newer)
	d.wantTag("dev-3", newer)
	d.submit(d.click(run, "Undo").form("undo")).has("Tags restored: 1", "Undone")
	d.submit(plan.form("run-plan")).has("Tags deleted: 0")
	d.wantTag("dev-1", image)

	d.grant("user:ben", "auditor", "shop/**")
	d.logIn("ben")
	d.get(plan.url).offersNo("run-plan")
	d.submit(plan.form("run-plan")).has("may not")
}

//test:norace
func TestLongPlanReportsTruncation(t *testing.T) {
	d := newActionFixture(t)
	for i := range planRows/2 + 1 {
		d.plain("shop/app", "a", fmt.Sprint("dev-a", i), fmt.Sprint("dev-b", i))
	}
	plan := d.click(d.submit(d.previewRule().form("save")), "Dry run")
	plan.has("Tags to delete: 502 of 502", "lists and deletes only the first 500")
	d.submit(plan.form("run-plan")).has("Tags deleted: 500")
	d.get(plan.url).has("Tags to delete: 2 of 2")
}

func TestProjectAdminSeesEffectOfClusterRuleButCannotEditIt(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "1", "dev-1")
	d.logIn("root")
	d.get(shopRetention).has("All tags are kept")
	d.submit(d.previewRule("name", "all", "patterns", "**").form("save"))
	d.logIn("ann")
	p := d.get(shopRetention)
	p.lacks("All tags are kept")
	d.click(p, "Dry run").lists("shop/app:dev-1")

	d.grant("user:ann", "auditor", "**")
	p = d.submit(d.click(d.get(shopRetention), "Edit all").form("preview", "name", "mine", "patterns", "shop/**"))
	p.has("The rule all was not changed")
	p.lists("all")
}

func TestRejectedRunUndoCanBeRetried(t *testing.T) {
	d := newActionFixture(t)
	image := d.plain("shop/app", "1", "dev-1").Digest.String()
	plan := d.click(d.submit(d.previewRule().form("save")), "Dry run")
	undo := d.click(d.submit(plan.form("run-plan")), "Undo").form("undo")
	frozen := d.submit(d.get("/ui/freeze?repositories=shop/**").form("freeze", "reason", "audit"))
	d.submit(undo).has("Rejected: 1")
	d.submit(frozen.form("/ui/freeze/thaw"))
	d.submit(d.click(d.get(shopRetention), "Undo "+undo.values.Get("run")).form("undo"))
	d.wantTag("dev-1", image)
}

func TestAProjectAdminRemovesReplacedImagesWithARule(t *testing.T) {
	d := newActionFixture(t)
	old := d.plain("shop/app", "1", "dev-1").Digest.String()
	d.plain("shop/app", "2", "dev-1")
	list := d.submit(d.previewRule("after", "", "replaced", "0").form("save"))
	list.has("Deletes replaced images")
	plan := d.click(list, "Dry run")
	plan.has("Tags to delete: 0 of 1.", "Replaced images to delete: 1.")
	d.submit(plan.form("run-plan"))
	d.get(deleteApp + "&digest=" + old).has("was not found")
}
