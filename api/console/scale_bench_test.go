package console

import (
	"cmp"
	"errors"
	"flag"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

var (
	scaleProjects = flag.Int("projects", 1000, "number of projects in BenchmarkManyProjects, each with 100 scanned images")
	scaleFolder   = flag.String("prepared", "", "folder in which BenchmarkManyProjects keeps its metadata for the next run")
)

// pageTarget is the longest acceptable median time of a page.
const pageTarget = 300 * time.Millisecond

// BenchmarkManyProjects renders pages of a registry with 1,000 projects and 100,000 scanned images, for an admin and for a
// member of one project. The metadata is on disk, with the cache size of a node. It fails if a page misses pageTarget.
//
//test:bench
func BenchmarkManyProjects(b *testing.B) {
	folder := cmp.Or(*scaleFolder, b.TempDir())
	generateProjects(b, folder, *scaleProjects)
	store, err := kv.Open(folder, kv.Options{})
	if err != nil {
		b.Fatal(err)
	}
	ledger, err := meta.NewSolo(store, func() int64 { return time.Now().UnixNano() })
	if err != nil {
		b.Fatal(errors.Join(err, store.Close()))
	}
	b.Cleanup(func() {
		if err := errors.Join(ledger.Close(), store.Close()); err != nil {
			b.Error(err)
		}
	})
	g := newHarnessWith(b, withUsers(b), func(c *admin.Config) { c.Ledger = ledger })
	fillBlockCache(b, store)
	prepareOverview(b, ledger)
	project := scaleProject(memberProject(*scaleProjects))
	type benchPage struct{ name, path, want string }
	pages := []benchPage{
		{"projects", home, "team-0"},
		{"projects-by-size", home + "?order=largest", "team-0"},
		{"project", projectsPath + project, "service-0"},
		{"tags", repositoryName(project + "/service-0").URL(), "v1.0"},
		{"security", securityPath, commonCVE[:4]},
		{"security-project", securityPath + "?project=" + project, "Policy violations"},
		{"security-critical", securityPath + "?severity=critical", rareCVE},
		{"security-fixable", securityPath + "?fixable=on", rareCVE},
		{"security-fixable-pulled", securityPath + "?fixable=on&pulled=on", rareCVE},
		{"security-images", securityPath + "?show=images", rareCVE},
		{"violations", securityPath + "?show=violations", "Policy violations"},
		{"unscanned", securityPath + "?show=unscanned", "Not scanned"},
		{"search-rare", securityPath + "?q=" + rareCVE, project + "/service-0"},
		{"search-ubiquitous", securityPath + "?q=" + commonCVE, "/service-0"},
		{"search-clustered", securityPath + "?q=" + lateCVE, "Vulnerable images"},
		{"search-absent", securityPath + "?q=CVE-1999-1", "No scanned image matches"},
		{"search-package", securityPath + "?q=openssl", "/service-0"},
		{"search-rare-package", securityPath + "?q=log4j", project + "/service-0"},
	}
	for _, t := range projectTabs[1:] {
		if slices.Contains(g.console.patterns, "GET "+projectsPath+"{project}/"+t.Path) {
			pages = append(pages, benchPage{"project-" + t.Path, projectsPath + project + "/" + t.Path, project})
		}
	}
	for _, visitor := range [][2]string{{"admin", "root"}, {"member", "ann"}} {
		g.logIn(visitor[1])
		for _, p := range pages {
			b.Run(visitor[0]+"/"+p.name, func(b *testing.B) { measurePage(b, g, p.path, p.want) })
		}
		b.Run(visitor[0]+"/export", func(b *testing.B) {
			cpu := processTime(b)
			for b.Loop() {
				b.ReportMetric(float64(len(g.get(securityExportPath).csvColumns())), "rows")
			}
			b.ReportMetric((processTime(b)-cpu).Seconds()*1000/float64(b.N), "cpu-ms")
		})
	}
}

// overviewMemoryTarget limits the live heap of the security overview, in bytes. The garbage collector may double it.
const overviewMemoryTarget = 35 << 20 / 2

// prepareOverview does the work that a node does in the background after its start, and reports its time and memory.
func prepareOverview(b *testing.B, ledger meta.Ledger) {
	liveHeap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	heap, cpu, began := liveHeap(), processTime(b), time.Now()
	err := ledger.View(b.Context(), meta.Read{}, func(v *meta.View) error {
		_, err := v.PrepareOverview("", math.MaxInt)
		return err
	})
	took, cpu := time.Since(began), processTime(b)-cpu
	heap = liveHeap() - heap
	if err != nil || heap > overviewMemoryTarget {
		b.Errorf("the overview needs %d bytes, expected at most %d: %v", heap, overviewMemoryTarget, err)
	}
	b.Run("start/security", func(b *testing.B) {
		b.ReportMetric(float64(took), "ns/op")
		b.ReportMetric(cpu.Seconds()*1000, "cpu-ms")
		b.ReportMetric(float64(heap)/(1<<20), "heap-MiB")
	})
}

// fillBlockCache reads all rows. Without cgo the store's cache is on the heap, and must not count as memory of the overview.
func fillBlockCache(b *testing.B, store *kv.Store) {
	it, err := store.Iterate([]byte{0}, []byte{0xff})
	if err != nil {
		b.Fatal(err)
	}
	for ok := it.First(); ok; {
		ok = it.Next()
	}
	if err := it.Close(); err != nil {
		b.Fatal(err)
	}
}

func processTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// measurePage calls the console's handler with the session of the harness's client.
func measurePage(b *testing.B, g *harness, path, want string) {
	address, err := url.Parse(g.server.URL + path)
	if err != nil {
		b.Fatal(err)
	}
	var times []time.Duration
	var last *httptest.ResponseRecorder
	cpu := processTime(b)
	for b.Loop() {
		r := httptest.NewRequestWithContext(b.Context(), http.MethodGet, address.String(), nil)
		for _, cookie := range g.client.Jar.Cookies(address) {
			r.AddCookie(cookie)
		}
		began := time.Now()
		last = httptest.NewRecorder()
		g.console.ServeHTTP(last, r)
		times = append(times, time.Since(began))
	}
	cpu = (processTime(b) - cpu) / time.Duration(len(times))
	b.ReportMetric(cpu.Seconds()*1000, "cpu-ms")
	p := testPage{t: b, url: path, status: last.Code, body: last.Body.String()}
	if p.wantStatus(http.StatusOK).has(want); strings.Contains(path, "?q=") {
		p.lacks("The search is not complete")
	}
	p.lacks("still reading scan results")
	slices.Sort(times)
	median := times[len(times)/2]
	b.ReportMetric(median.Seconds()*1000, "median-ms")
	b.ReportMetric(times[len(times)-1].Seconds()*1000, "max-ms")
	b.ReportMetric(float64(len(p.rowNames())), "rows")
	if median > pageTarget {
		b.Errorf("%s takes %v with %v of CPU time, expected at most %v", path, median, cpu, pageTarget)
	}
}
