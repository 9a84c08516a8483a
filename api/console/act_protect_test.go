package console

import (
	"slices"
	"testing"
)

func TestExceptTagsAreShownAndSurviveOtherEdits(t *testing.T) {
	d := newDesk(t)
	d.logIn("root")
	d.plain("shop/app", "a", "v1")
	form := d.get("/ui/protect?repository=shop/**")
	page := d.submit(form.form("protect", "tags", "*", "except_tags", "latest, buildcache", "name", "fixed"))
	page.has("Except tags latest buildcache")
	d.click(page, "Lift fixed").has("buildcache")

	d.submit(form.form("protect", "tags", "*", "name", "fixed")).has("Another protection has this name")
	page = d.submit(form.form("protect", "tags", "v*", "name", "other"))
	d.submit(d.click(page, "Lift other").form("lift")).has("Lifted the protection")
	if all := d.rules().GetProtections(); len(all) != 1 || !slices.Equal(all[0].GetExceptTags(), []string{"latest", "buildcache"}) {
		t.Errorf("got %v", all)
	}
}
