package console

import (
	"slices"
	"testing"
)

func TestExceptTagsAreShownAndSurviveOtherEdits(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	d.plain("shop/app", "a", "v1")
	form := d.get("/ui/protect?repository=shop/**")
	page := d.submit(form.form("protect", "tags", "*", "except_tags", "latest, buildcache", "name", "fixed"))
	page.has("Excluded tags latest buildcache")
	d.click(page, "Remove fixed").has("buildcache")

	d.submit(form.form("protect", "tags", "*", "name", "fixed")).has("A protection rule with this name already exists")
	page = d.submit(form.form("protect", "tags", "v*", "name", "other"))
	d.submit(d.click(page, "Remove other").form("lift")).has("Removed the protection rule")
	if all := d.rules().GetProtections(); len(all) != 1 || !slices.Equal(all[0].GetExceptTags(), []string{"latest", "buildcache"}) {
		t.Errorf("got %v", all)
	}
}
