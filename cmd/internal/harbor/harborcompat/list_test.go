package harborcompat

import (
	"cmp"
	"flag"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cluster/signtest"
)

var benchmarkImages = flag.Int("harbor.images", 100_000, "the number of images in BenchmarkPage")

func TestPagesCoverAListAndKeepFewItems(t *testing.T) {
	const size = 7
	items, unchanged := rand.Perm(maxUnpaged+1), func(n int) (int, error) { return n, nil }
	read := func(page, size int) ([]int, error) {
		query := url.Values{"page": {strconv.Itoa(page)}, "page_size": {strconv.Itoa(size)}}
		s, err := newSelection(query, columns[int]{defaultOrder: cmp.Compare[int]})
		signtest.Must(t, err)
		for _, item := range items {
			s.add(item)
		}
		if s.total != len(items) || len(s.kept) > 2*s.end() {
			t.Fatalf("page %d counts %d items, and keeps %d", page, s.total, len(s.kept))
		}
		return convertPage(s, unchanged)
	}
	var all []int
	for page := range len(items)/size + 2 {
		got, err := read(page+1, size)
		signtest.Must(t, err)
		all = append(all, got...)
	}
	if !slices.Equal(all, slices.Sorted(slices.Values(items))) {
		t.Errorf("the pages have %v", all)
	}
	if _, err := read(1, 0); err == nil {
		t.Error("a list without pages was truncated silently")
	}
}

func handlerWithImages(t testing.TB, n int) *Handler {
	registry := signtest.NewRegistry(t)
	for i := range n {
		registry.Image("team/app", "build-"+strconv.Itoa(i))
	}
	open, err := auth.New(auth.Config{Mode: auth.ModeNone})
	signtest.Must(t, err)
	return New(Config{Enabled: true, Ledger: registry.Solo, Auth: open})
}

const repositoriesPath = auth.HarborAPIPath + "projects/team/repositories"

func TestARequestEndsAtItsLimits(t *testing.T) {
	h := handlerWithImages(t, 3)
	for want, c := range map[string]*call{
		"too many to sort": {countedRows: maxWalkedRows - 5},
		"20000 tags":       {readTags: maxTags - 2},
		"too large":        {usedReaders: maxImageReaders},
	} {
		c.Handler, c.header, c.r = h, http.Header{}, httptest.NewRequest(http.MethodGet, repositoriesPath+"/app/artifacts", nil)
		if err := c.serve(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, expected %q", err, want)
		}
	}
}

func BenchmarkPage(b *testing.B) {
	h := handlerWithImages(b, *benchmarkImages)
	for _, c := range []struct{ name, path string }{
		{"first", "/app/artifacts?page_size=100&with_scan_overview=true"},
		{"last", "/app/artifacts?page_size=100&page=" + strconv.Itoa(*benchmarkImages/100)},
		{"one", "/app/artifacts/build-1?with_scan_overview=true"},
		{"repositories", ""},
	} {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, repositoriesPath+c.path, nil))
				if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "team/app") {
					b.Fatal(w.Code, w.Body)
				}
			}
		})
	}
}
