package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// BenchmarkTagsPage renders the tag list of a large repository. The newest and the first tags each point to their own
// index; the others share one image per hundred tags.
//
//test:bench
func BenchmarkTagsPage(b *testing.B) {
	const own = 2 * listRows
	for _, tags := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint(tags), func(b *testing.B) {
			s := newImageFixture(b)
			images := (tags - own) / 100
			for i := range images {
				names := make([]string, 100)
				for j := range names {
					names[j] = fmt.Sprintf("build-%07d", j*images+i) // Adjacent tags point to different images.
				}
				s.plain("shop/app", fmt.Sprint(i), names...)
			}
			for i := range own {
				s.index("shop/app", fmt.Sprint("own", i), fmt.Sprintf("1.%d.0", i))
			}
			// The second page of a search among the last names has a token from deep in the list.
			deep := s.get(shopApp.URL() + fmt.Sprintf("?order=-name&q=build-%04d", tags/1000*9/10)).linkOf("Next")
			for _, page := range [][2]string{
				{"newest", shopApp.URL()}, {"name", shopApp.URL() + "?order=name"}, {"deep", strings.Split(deep, "&q=")[0]},
				{"search-common", shopApp.URL() + "?q=77"}, {"search-none", shopApp.URL() + "?q=zz"}, {"search-none-name", shopApp.URL() + "?order=name&q=zz"},
			} {
				b.Run(page[0], func(b *testing.B) {
					for b.Loop() {
						w := httptest.NewRecorder()
						s.console.ServeHTTP(w, httptest.NewRequest(http.MethodGet, page[1], nil))
						p := testPage{body: w.Body.String()}
						if rows := strings.Count(p.body, `<th scope="row">`); w.Code != http.StatusOK || rows != listRows && !strings.HasSuffix(page[1], "zz") {
							b.Fatalf("%s: got %d with %d rows: %s", page[1], w.Code, rows, p.text())
						}
					}
				})
			}
		})
	}
}
