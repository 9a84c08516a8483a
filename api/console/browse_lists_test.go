package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestLinksLeadFromTheStartToAnImage(t *testing.T) {
	s := newImageFixture(t)
	s.get("/ui/").has("No projects to show", "docker push")
	s.plain("shop/history", "a", "v1") // has the same name as a console page
	s.plain("shop/web/front", "a", "v1")
	s.plain("alpine", "a", "3")

	p := s.get("/ui/")
	p.lists("library", "shop")
	s.click(p, "library").has("alpine", "cover only library/**")
	p = s.click(p, "shop")
	p.lists("shop/history", "shop/web/front")
	p.lacks("cover only library/**")
	if library := s.get("/ui/projects/library"); p.linkOf("Trash") == "" || library.linkOf("Trash") != "" {
		t.Error("the trash of a project is to be offered only where its pattern matches something")
	}
	s.click(p, "shop/history").lists("v1")
	s.click(s.click(p, "shop/web/front"), "v1").has("shop/web/front: v1", "linux/amd64", "by ci")
}

func TestASearchTakesAPartOfANameOrAPastedReference(t *testing.T) {
	s := newImageFixture(t)
	d := s.plain("shop/app", "a", "v1").Digest.String()
	s.plain("shop/app", "b", "v2")
	s.plain("shop/db", "a", "v1")
	s.plain("apps/cron", "a", "v1")
	search := func(page, text string) testPage { return s.get(page + "?q=" + url.QueryEscape(text)) }

	p := search("/ui/", " APP ")
	p.lists("apps/cron", "shop/app")
	s.click(p, "apps").lists("apps/cron")
	search("/ui/projects/shop", "app").lists("shop/app")
	search("/ui/", "nothing").has("No matching repositories")
	search("/ui/repositories/shop/app", "v3").has("No matching tags")

	host := s.server.Listener.Addr().String()
	for _, pasted := range []string{"shop/app:v1", host + "/shop/app:v1", "oci://" + host + "/shop/app:v1", "other.example:5000/shop/app:v1", "https://other.example/shop/app:v1"} {
		s.click(search("/ui/", pasted), "shop/app").lists("v1")
		s.click(search("/ui/", pasted), "Open image").has(d)
		search(shopApp.URL(), pasted).lists("v1")
	}
	for _, typed := range []string{"/shop/app/", "shop/app*", "shop app"} {
		search("/ui/", typed).lists("shop/app")
	}
	search("/ui/", d).has("choose a repository first")
	for _, typed := range []string{d, d[:19], d[7:19], d[7:]} {
		p := search(shopApp.URL(), typed)
		p.lacks("No matching tags")
		s.click(p, "Open image").has(d)
	}
	search(shopApp.URL(), "0000000").has("No matching tags")
	s.chart("shop/app", "1.2.0_7")
	search(shopApp.URL(), "1.2.0+*").lists("1.2.0_7")
	s.get("/ui/repositories/shop").lists("shop/app", "shop/db")
	s.get("/ui/repositories/shop/app:v1").has(d)
	s.click(s.click(search("/ui/", host+"/shop/app:v2@"+d), "shop/app"), "Open image").has(d)
}

func TestTagsAreNewestFirstAndSortedAndPagedByLinks(t *testing.T) {
	s := newImageFixture(t)
	var pushed []string
	for i := range listRows + 10 {
		pushed = append(pushed, fmt.Sprintf("t%02d", i*7%(listRows+10)))
		s.plain("shop/app", "a", pushed[i])
	}
	newest, named := slices.Clone(pushed), slices.Sorted(slices.Values(pushed))
	slices.Reverse(newest)

	first := s.get("/ui/repositories/shop/app")
	first.lists(newest[:listRows]...)
	second := s.click(first, "Next")
	second.lists(newest[listRows:]...)
	first.lacks("hidden.")
	second.lacks("hidden.")
	s.click(second, "Previous").lists(newest[:listRows]...)
	s.click(second, "Pushed").lists(pushed[:listRows]...) // Changing the order returns to the first page.
	byName := s.click(second, "Tag")
	byName.lists(named[:listRows]...)
	s.click(byName, "Next").lists(named[listRows:]...)
	slices.Reverse(named)
	s.click(byName, "Tag").lists(named[:listRows]...)
	if !strings.Contains(first.body, `aria-sort="descending"`) || !strings.Contains(byName.body, `aria-sort="ascending"`) {
		t.Error("a table does not say how it is sorted")
	}
	s.get("/ui/repositories/shop/app?order=largest").lists(newest[:listRows]...) // An unsupported order is ignored.
	if p := s.get("/ui/repositories/shop/app?page=%21"); p.status != http.StatusBadRequest {
		t.Errorf("a broken token: got %d", p.status)
	}
}

func TestListReadCountIsIndependentOfRows(t *testing.T) {
	s := newImageFixture(t)
	cost := func() (views []int64) {
		for _, page := range []string{"/ui/", "/ui/?q=app", "/ui/projects/shop", "/ui/repositories/shop/app", "/ui/manifests?repository=shop/app", "/ui/history?repository=shop/app&tag=v"} {
			before := s.views.Load()
			if p := s.get(page); p.status != http.StatusOK {
				t.Fatalf("%s: %s", page, p.text())
			}
			views = append(views, s.views.Load()-before)
		}
		return views
	}
	s.index("shop/app", "first", "v")
	few := cost()
	for i := range 5 {
		s.index("shop/app", fmt.Sprint(i), "v", fmt.Sprint("v", i))
		s.plain(fmt.Sprint("shop/app", i), "a", "v")
		s.plain(fmt.Sprint("team", i, "/app"), "a", "v")
	}
	if many := cost(); !slices.Equal(few, many) {
		t.Errorf("reads of each page: %d with one row, %d with six", few, many)
	}
}

func TestTagsOfSignaturesAreShownOnlyOnRequest(t *testing.T) {
	s := newImageFixture(t)
	d := s.plain("shop/app", "a", "v1").Digest
	signature := "sha256-" + d.Encoded() + ".sig"
	s.plain("shop/app", "signature", signature)

	p := s.get("/ui/repositories/shop/app")
	p.lists("v1")
	p.has("1 signature or attachment tag is hidden.")
	p = s.click(p, "Show signature tags")
	p.lacks("hidden.")
	p.lists(signature, "v1")
	s.click(p, "Attached to "+d.Encoded()[:12]).has(d.String())
	s.get("/ui/repositories/shop/app?q=" + signature).lists(signature)
}

func TestAnImageWithoutATagIsFoundAmongTheManifests(t *testing.T) {
	s := newImageFixture(t)
	d := s.plain("shop/app", "a").Digest
	p := s.get("/ui/repositories/shop/app")
	p.has("available only by digest")
	p = s.click(p, "Manifests")
	p.has("No tag Image")
	p = s.click(p, d.Encoded()[:12])
	p.has("docker pull", "shop/app@"+d.String(), "No tag")

	index, amd, _ := s.index("shop/db", "a", "v1")
	p = s.get("/ui/manifests?repository=shop/db")
	p.has(amd.Digest.Encoded()[:12] + " Part of " + index.Digest.Encoded()[:12])
	p.lacks("No tag")
}

func TestTagsSortByVersionUnlessTooMany(t *testing.T) {
	s := newImageFixture(t)
	s.plain("shop/app", "a", "v1.10", "v1.2", "v1.9")
	s.get(shopApp.URL()+"?order=name").lists("v1.2", "v1.9", "v1.10")
	s.get(shopApp.URL()+"?order=-name").lists("v1.10", "v1.9", "v1.2")
	s.changeTags(func(req *adminv1.ListTagsRequest, _ *adminv1.ListTagsResponse) error {
		if req.GetOrder() == adminv1.Order_ORDER_VERSION {
			return connect.NewError(connect.CodeOutOfRange, nil)
		}
		return nil
	})
	p := s.get(shopApp.URL() + "?order=name")
	p.lists("v1.10", "v1.2", "v1.9")
	p.has("sorted alphabetically")
}

func TestFreezeIsShownOnAffectedPages(t *testing.T) {
	s := newImageFixture(t)
	s.plain("shop/app", "a", "v1")
	s.plain("shop/db", "a", "v1")
	s.command(&metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: &metav1.SetFreeze{Repositories: "shop/a*", Reason: "the sale", Ttl: int64(time.Hour)}}})
	s.get("/ui/repositories/shop/app").has("shop/a* is frozen until", "the sale")
	s.get(shopApp.ImageURL("v1")).has("the sale")
	s.get("/ui/repositories/shop/db").has("Delete v1")
	for _, page := range []string{shopApp.URL(), shopApp.ImageURL("v1"), shopApp.SecurityURL("v1")} {
		p := s.get(page)
		if p.has("the sale"); strings.Contains(p.body, "/ui/delete") {
			t.Errorf("%s offers to delete what is frozen", page)
		}
	}
	s.get("/ui/repositories/shop/db").lacks("frozen")
	s.get("/ui/projects/shop").lacks("frozen")
}

func TestAProjectShowsItsQuota(t *testing.T) {
	s := newImageFixture(t)
	s.plain("shop/app", "a", "v1")
	s.get("/ui/").lacks("Nearly full")
	s.command(&metav1.Command{Kind: &metav1.Command_SetQuota{SetQuota: &metav1.SetQuota{Project: "shop", Quota: &metav1.Quota{Bytes: 2560, Tags: 40}}}})
	s.get("/ui/").has("of "+size(2560), "Nearly full")
	s.get("/ui/projects/shop").has("of "+size(2560), "1 of 40")
}

func TestNotFoundPageNamesResourceAndLinksToTrash(t *testing.T) {
	s := newImageFixture(t)
	s.plain("shop/app", "a", "v1")
	for page, message := range map[string]string{
		"/ui/projects/Shop":                            "project Shop does not exist",
		"/ui/repositories/shop/ap":                     "repository shop/ap was not found",
		"/ui/manifests?repository=shop/ap":             "repository shop/ap was not found",
		"/ui/image?repository=shop/app&reference=v2":   "image shop/app:v2 was not found",
		"/ui/verdict?repository=shop/app&reference=v2": "image shop/app:v2 was not found",
		"/ui/history?repository=shop/app&tag=v2":       "No history was found for shop/app:v2",
	} {
		p := s.get(page)
		if p.has(message, "Trash"); p.status != http.StatusNotFound {
			t.Errorf("%s: got %d", page, p.status)
		}
	}
	for _, page := range []string{"/ui/image", "/ui/image?repository=shop/app", "/ui/history?repository=shop/app", "/ui/repositories/", "/ui/repositories/Shop", "/ui/?q=%FF%00&page=x"} {
		if p := s.get(page); p.status >= http.StatusInternalServerError {
			t.Errorf("%s: got %d: %s", page, p.status, p.text())
		}
	}
}

// tagsInterceptor intercepts ListTags, to simulate states that would need an upgrade or 250,000 tags.
type tagsInterceptor struct {
	adminv1connect.RepositoryServiceClient
	change func(*adminv1.ListTagsRequest, *adminv1.ListTagsResponse) error
}

func (c tagsInterceptor) ListTags(ctx context.Context, req *adminv1.ListTagsRequest) (*adminv1.ListTagsResponse, error) {
	res, err := c.RepositoryServiceClient.ListTags(ctx, req)
	if err != nil {
		return nil, err
	}
	return res, c.change(req, res)
}

func (s *imageFixture) changeTags(change func(*adminv1.ListTagsRequest, *adminv1.ListTagsResponse) error) {
	s.console.api.Repository = tagsInterceptor{s.console.api.Repository, change}
}

func TestPartialSearchOffersToContinue(t *testing.T) {
	s := newImageFixture(t)
	s.plain("shop/app", "a", "v1")
	s.changeTags(func(_ *adminv1.ListTagsRequest, res *adminv1.ListTagsResponse) error {
		res.Unfinished, res.NextPageToken = true, "further"
		return nil
	})
	p := s.get("/ui/repositories/shop/app?q=x")
	p.has("Only some of them have been searched")
	p.lacks("No matching tags")
	if got := p.linkOf("Continue search"); got != "/ui/repositories/shop/app?page=further&q=x" {
		t.Errorf("the search goes on at %q", got)
	}
}

func TestIncompleteSortIndexIsReported(t *testing.T) {
	s := newImageFixture(t)
	s.plain("shop/app", "a", "v1")
	s.changeTags(func(req *adminv1.ListTagsRequest, res *adminv1.ListTagsResponse) error {
		if res.Filling = req.GetOrder() == adminv1.Order_ORDER_NEWEST; res.GetFilling() {
			res.Tags = nil
		}
		return nil
	})
	for _, page := range []string{shopApp.URL(), shopApp.URL() + "?q=v1"} {
		p := s.get(page)
		p.has("older tags may be missing")
		p.lacks("No tag")
		s.click(p, "Sort by name").lists("v1")
	}
}

func TestTagsSortByNameUntilUpgradeIsFinalized(t *testing.T) {
	s := newImageFixture(t)
	s.plain("shop/app", "a", "v1")
	s.plain("shop/app", "b", "v2")
	s.changeTags(func(req *adminv1.ListTagsRequest, _ *adminv1.ListTagsResponse) error {
		if req.GetOrder() == adminv1.Order_ORDER_NEWEST {
			return connect.NewError(connect.CodeFailedPrecondition, nil)
		}
		return nil
	})
	p := s.get("/ui/repositories/shop/app")
	p.lists("v1", "v2")
	p.has("pontoon cluster finalize")
}
