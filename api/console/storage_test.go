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
	all.lacks("bank", "gc status")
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
