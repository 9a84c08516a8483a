package console

import (
	"fmt"
	"testing"
)

// chaos/browser compares the sizes with those of the CLI on a real cluster.

func TestStoragePagesThroughOnlyTheVisitorsRepositories(t *testing.T) {
	d := newActionFixture(t)
	d.plain("bank/app", "b", "v1")
	for i := range listRows + 1 {
		d.plain("shop/app", "a", fmt.Sprintf("t%02d", i))
	}
	all := d.click(d.logIn("ben").get(home), "Storage")
	all.has("Only repositories that you may pull from")
	all.lacks("bank", "Awaiting deletion", "Storage by day", "Preview a rule")
	last := d.click(d.click(d.click(all, "shop"), "shop/app"), "Next")
	last.has("shop/app:t50")
	last.lacks("shop/app:t49", "Next")
	d.get(storagePath + "?repositories=bank/app").has("may not pull")
}

func TestStorageOfManyProjectsIsMeasuredOnlyOnRequest(t *testing.T) {
	d := newActionFixture(t)
	for i := range listRows + 1 {
		d.plain(fmt.Sprintf("crew%02d/app", i), "a", "v1")
	}
	counted := d.logIn("root").get(storagePath)
	counted.has("These are the largest projects")
	counted.lacks("Freed if deleted")
	d.click(counted, "crew00").has("Freed if deleted")
	d.get(storagePath + "?repositories=&by=").has("Freed if deleted")
}

func TestTheSegmentsOfTheStorageBarFillIt(t *testing.T) {
	bar := storageBarOf([]storagePart{{Bytes: 30}, {}, {Bytes: 10}})
	if last := bar.Parts[2]; bar.Total != 40 || last.X != "75.00%" || last.Width != "25.00%" {
		t.Errorf("got %+v", bar)
	}
	if empty := storageBarOf([]storagePart{{}}); empty.Parts[0].Width != "0.00%" {
		t.Errorf("got %+v", empty)
	}
}

func TestStorageOffersARuleForOverwrittenImagesUntilOneCoversThem(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "old", "latest")
	d.plain("shop/app", "new", "latest")
	d.logIn("root")
	for _, pattern := range []string{"shop/app", "shop/**", "**"} {
		page := d.get(link(storagePath, "repositories", pattern))
		page.lacks("Untagged 0 B", "gc.untagged")
		preview := d.click(page, "Preview a rule")
		preview.has("no tag and no pull for 30 days", "A running image may be neither", "No replaced image is due")
		d.submit(preview.form("save"))
		page = d.get(page.url)
		page.has("The rule overwritten-images")
		page.lacks("Preview a rule")
	}
}
