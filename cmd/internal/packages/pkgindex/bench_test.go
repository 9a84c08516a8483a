package pkgindex

import (
	"bytes"
	"encoding/base64"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/packages/sbom"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var benchImages = flag.Int("packages.images", 100_000, "the images of BenchmarkPackageSearch; a multiple of 1,000")

// generatedSize is the size to which each SBOM is padded.
const generatedSize = 50 << 10

// generatedSBOM returns the 300 packages of an image. There are five package versions for each image, and ten for each
// name. An image has one of the versions of openssl, five rare versions, and others that are the more common the lower
// their number is.
func generatedSBOM(image int) []byte {
	versions := 5 * *benchImages
	chosen := []int{image % 10}
	add := func(n int) {
		if n >= 10 && !slices.Contains(chosen, n) {
			chosen = append(chosen, n)
		}
	}
	for i := range 5 {
		add(5*image + i)
	}
	for random := rand.New(rand.NewPCG(1, uint64(image))); len(chosen) < 300; {
		add(random.IntN(versions >> (1 + random.IntN(10))))
	}
	out := bytes.NewBuffer(make([]byte, 0, generatedSize))
	out.WriteString(`{"bomFormat":"CycloneDX","specVersion":"1.6","components":[`)
	for _, n := range chosen {
		name, version := generatedName(n), strconv.Itoa(n%10)+"."+strconv.Itoa(n%37)+"."+strconv.Itoa(n%101)
		for _, text := range []string{
			`{"type":"library","name":"`, name, `","version":"`, version, `","purl":"pkg:npm/`, name, "@", version,
			`","licenses":[{"expression":"`, []string{"Apache-2.0", "MIT", "MIT OR BSD-3-Clause", "GPL-2.0-only"}[n/10%4], `"}]},`,
		} {
			out.WriteString(text)
		}
	}
	out.Truncate(out.Len() - 1)
	out.WriteString("]}" + strings.Repeat(" ", generatedSize-out.Len()-2))
	return out.Bytes()
}

func generatedName(n int) string {
	if n < 10 {
		return "openssl"
	}
	return "vendor" + strconv.Itoa(n/10%997) + "-" + strconv.FormatUint(uint64(n/10)*2654435761, 36) + "-core"
}

func generatedRepository(image int) string {
	return fmt.Sprintf("p%02d/app%d", image%100, image/100%10)
}

// addCopies adds the images with SBOMs. Pushing them takes minutes, so it pushes one, and copies its rows with other names and
// digests of the same length. The copies have no events, and are missing from the repositories' totals.
func (r *registry) addCopies() {
	const repository, tag = "pxx/appx", "template"
	scratch := newRegistry(r.TB)
	image, layer := scratch.image(repository, tag), scratch.blob(repository, cycloneDX, string(generatedSBOM(0)))
	digests := []meta.Digest{layer.digest, image.digest, scratch.refer(repository, image, layer).digest}
	var rows [][2]string
	it, err := scratch.store.Iterate(nil, nil)
	r.must(err)
	for ok := it.First(); ok; ok = it.Next() {
		key := string(it.Key())
		if strings.Contains(key, tag) || slices.ContainsFunc(digests, func(d meta.Digest) bool { return strings.Contains(key, string(d)) }) {
			rows = append(rows, [2]string{key, string(it.Value())})
		}
	}
	r.must(it.Close())
	copies := map[string]string{}
	for i := range *benchImages {
		key := fmt.Sprintf("copy/%032d/a", i)
		r.contents.Store(key, func() io.Reader { return bytes.NewReader(generatedSBOM(i)) })
		pairs := []string{repository, generatedRepository(i), tag, fmt.Sprintf("v%07d", i), layer.key, key}
		for n, content := range []string{string(generatedSBOM(i)), "image" + key, "referrer" + key} {
			d := describeText("", content).digest
			pairs = append(pairs, string(digests[n]), string(d), digests[n].String(), d.String())
		}
		rename := strings.NewReplacer(pairs...)
		for _, row := range rows {
			copies[rename.Replace(row[0])] = rename.Replace(row[1])
		}
	}
	for _, key := range slices.Sorted(maps.Keys(copies)) {
		r.must(r.store.Set([]byte(key), []byte(copies[key])))
	}
	r.closeState()
	r.openState()
}

// pushLargest pushes a signed document that is close to the limits of its size, its packages, their texts and one entry.
// The returned channel is closed when the document is first read.
func (r *registry) pushLargest() <-chan struct{} {
	var text bytes.Buffer
	fmt.Fprintf(&text, `{"predicate":{"bomFormat":"CycloneDX","components":[`)
	for i := range sbom.MaxPackages - 1 {
		fmt.Fprintf(&text, `{"name":"large-%048d","version":"1","purl":"pkg:npm/large-%048d@1","description":"%750d"},`, i, i, i)
	}
	fmt.Fprintf(&text, `{"name":"largest","description":"%s"}]}}`, strings.Repeat("a", 4<<20-100))
	content := `{"payload":"` + base64.StdEncoding.EncodeToString(text.Bytes()) + `"}`
	content += strings.Repeat(" ", sbom.MaxSize-len(content))
	f, err := os.Create(r.TempDir() + "/largest")
	r.must(err)
	r.Cleanup(func() { f.Close() })
	_, err = f.WriteString(content)
	r.must(err)
	opened := make(chan struct{})
	signal := sync.OnceFunc(func() { close(opened) })
	read := func() io.Reader {
		signal()
		return io.NewSectionReader(f, 0, sbom.MaxSize)
	}
	r.refer("z/last", r.image("z/last", "v1"), r.upload("z/last", describeText(cycloneDX, content), read)) // when the caches are full
	return opened
}

// cost is the time and the peak memory of the process during some work. Without cgo, that includes Pebble's memory.
type cost struct {
	wall, cpu time.Duration
	// memory is what the runtime holds, and live the heap after a collection. Both are in MiB.
	memory, live float64
}

func measure(work func()) (c cost) {
	cpu := func() time.Duration {
		var usage syscall.Rusage
		syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	done := make(chan struct{})
	go func() {
		s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/gc/heap/live:bytes"}}
		for {
			select {
			case <-done:
				return
			case <-time.After(20 * time.Millisecond):
			}
			metrics.Read(s)
			c.memory, c.live = max(c.memory, float64(s[0].Value.Uint64()-s[1].Value.Uint64())/(1<<20)), max(c.live, float64(s[2].Value.Uint64())/(1<<20))
		}
	}()
	began, used := time.Now(), cpu()
	defer func() {
		c.wall, c.cpu = time.Since(began), cpu()-used
		done <- struct{}{}
	}()
	work()
	return
}

// complete waits until the index covers the registry, or until stop is closed.
func (r *registry) complete(stop <-chan struct{}) {
	pace.Signal(r.index.wake)
	v := r.ledger.State().View()
	defer v.Close()
	for p := r.index.progress.Load(); !p.covers(v); p = r.index.progress.Load() {
		if p.failed {
			r.Fatal("the job has failed")
		}
		select {
		case <-p.outdated:
		case <-stop:
			return
		}
	}
}

// firstPage does the work of the admin API for a logged-in user, and checks the number of results.
func (r *registry) firstPage(user string, req *adminv1.SearchPackagesRequest, want int) {
	v := r.ledger.State().View()
	defer v.Close()
	rights, err := v.Access().Rights(policy.Identity{Subject: "user:" + user})
	r.must(err)
	res, err := r.index.Search(r.Context(), v, func(name string) bool { return v.Browse(rights).Covers(meta.Scope{}, name) }, req, 50)
	r.must(err)
	_, err = protojson.Marshal(res)
	if c := res.GetCoverage(); err != nil || len(res.GetImages()) != want || c.GetIndexing() || c.GetUnlisted() == 0 {
		r.Fatalf("%v: got %d images, %v and %v, want %d", req, len(res.GetImages()), c, err, want)
	}
}

// BenchmarkPackageSearch builds the index of images in 100 projects with 10 repositories each, and searches it. Each image has
// its own SBOM. Each repository has one more image, without an SBOM.
//
//test:bench
func BenchmarkPackageSearch(b *testing.B) {
	r := newRegistry(b)
	for i := range 1000 {
		r.image(generatedRepository(i), "unlisted")
	}
	largestOpened := r.pushLargest()
	r.do(`apply_policy {end_initial: true sections: "rules" policy {rules {name: "admins" who: "user:admin" role: "admin" repositories: "**"}
		rules {name: "members" who: "user:member" role: "viewer" repositories: "p99/**"}}}`)
	r.addCopies()

	defer debug.SetGCPercent(debug.SetGCPercent(50)) // as on a node
	debug.FreeOSMemory()
	without := measure(func() { // a busy process without an index
		v := r.ledger.State().View()
		defer v.Close()
		v.SkipHotRows()
		r.must(v.EachManifest(func(repository string, d meta.Digest, _ *metav1.Manifest) error {
			v.DescribeImage(repository, d)
			return nil
		}))
		it, err := r.store.Iterate(nil, nil) // fills the metadata's block cache
		r.must(err)
		for ok := it.First(); ok; {
			ok = it.Next()
		}
		r.must(it.Close())
	})
	r.start()
	rebuild := measure(func() { r.complete(largestOpened) })
	largest := measure(func() { r.complete(nil) })
	r.stop()
	r.start()
	restart := measure(func() { r.complete(nil) })
	r.firstPage("admin", &adminv1.SearchPackagesRequest{Name: "largest"}, 1)
	searches := measure(func() { benchmarkSearches(b, r) })
	b.Run("index", func(b *testing.B) {
		for unit, value := range map[string]float64{
			"ns/op": 0, "rebuild-s": rebuild.wall.Seconds(), "rebuild-cpu-s": rebuild.cpu.Seconds(), "restart-cpu-s": restart.cpu.Seconds(),
			"disk-MiB": float64(r.index.Stats().Bytes) / (1 << 20), "versions": float64(newWriter(r.index.db, nil).lastPackage),
			"more-memory-MiB":       max(rebuild.memory, restart.memory, searches.memory) - without.memory,
			"more-with-largest-MiB": largest.memory - without.memory,
			"more-heap-MiB":         max(rebuild.live, restart.live, searches.live) - without.live,
		} {
			b.ReportMetric(value, unit)
		}
	})
}

func benchmarkSearches(b *testing.B, r *registry) {
	n := *benchImages
	common := map[string]int{"admin": 50, "member": min(50, n/100)}
	for _, c := range []struct {
		name string
		req  *adminv1.SearchPackagesRequest
		want map[string]int
	}{
		{"rare", &adminv1.SearchPackagesRequest{Name: generatedName(5*n - 1)}, map[string]int{"admin": 2, "member": 1}},
		{"ubiquitous", &adminv1.SearchPackagesRequest{Name: "openssl"}, common},
		{"version", &adminv1.SearchPackagesRequest{Name: "openssl", Version: "9.*"}, common},
		{"license", &adminv1.SearchPackagesRequest{License: "MIT"}, common},
	} {
		for _, user := range []string{"admin", "member"} {
			b.Run(c.name+"/"+user, func(b *testing.B) {
				var slowest cost
				for b.Loop() {
					took := measure(func() { r.firstPage(user, c.req, c.want[user]) })
					slowest.wall, slowest.cpu = max(slowest.wall, took.wall), max(slowest.cpu, took.cpu)
				}
				b.ReportMetric(slowest.wall.Seconds()*1000, "max-ms")
				b.ReportMetric(slowest.cpu.Seconds()*1000, "max-cpu-ms")
			})
		}
	}
}
