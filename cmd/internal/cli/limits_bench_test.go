package cli

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// BenchmarkLimits measures each row of objectLimits on a complete node, at a tenth of the limit and at the limit. It fails unless
// one more object is rejected without a change. CPU time and allocations include the client and the node's background jobs.
//
//test:bench
func BenchmarkLimits(b *testing.B) {
	for _, kind := range slices.Sorted(maps.Keys(objectLimits)) {
		for _, limit := range objectLimits[kind].limits {
			var tenth map[string]limitCost
			for _, n := range slices.Compact([]int{max(limit.count/10, 1), limit.count}) {
				b.Run(fmt.Sprintf("%s/%s/%d", kindName(kind), limit.scope, n), func(b *testing.B) {
					var costs map[string]limitCost
					for b.Loop() {
						costs = measureLimit(b, kind, limit, n)
					}
					printLimitCosts(b.Name(), tenth, costs)
					tenth = costs
				})
			}
		}
	}
}

// limitCost is the cost of one operation.
type limitCost struct {
	wall, cpu          time.Duration
	allocations, bytes float64
}

func printLimitCosts(name string, tenth, costs map[string]limitCost) {
	fmt.Printf("%s\n%10s %9s %9s %11s %8s  %s\n", name, "", "wall ms", "CPU ms", "allocations", "MiB", "growth of the last three")
	for _, operation := range slices.Sorted(maps.Keys(costs)) {
		c := costs[operation]
		fmt.Printf("%10s %9.1f %9.1f %11.0f %8.1f", operation, c.wall.Seconds()*1e3, c.cpu.Seconds()*1e3, c.allocations, c.bytes/(1<<20))
		if was, ok := tenth[operation]; ok {
			fmt.Printf("  %5.1f %5.1f %5.1f", c.cpu.Seconds()/was.cpu.Seconds(), c.allocations/was.allocations, c.bytes/was.bytes)
		}
		fmt.Println()
	}
}

// limitRun is a node that gets the objects of one limit.
type limitRun struct {
	*tenantRegistry
	objectLimit
	node         *testNode
	kind         metav1.ObjectKind
	placeholders *strings.Replacer
	costs        map[string]limitCost
}

func newLimitRun(t testing.TB, kind metav1.ObjectKind, limit objectLimit) *limitRun {
	r := &limitRun{objectLimit: limit, kind: kind, costs: map[string]limitCost{}}
	r.tenantRegistry = newTenantRegistryWith(t, func(dir, config string) *testNode {
		r.node = startNode(t, dir, config)
		return r.node
	})
	key, err := filepath.Abs("../objectfile/testdata/cosign.pub")
	r.must(err)
	r.placeholders = strings.NewReplacer("$key", key, "$upstream", r.upstream, "$tomorrow", time.Now().AddDate(0, 0, 2).Format(time.DateOnly))
	return r
}

// measureLimit returns the cost of each operation with n objects. Beyond requestLimit, it adds up the costs of several sources.
func measureLimit(t testing.TB, kind metav1.ObjectKind, limit objectLimit, n int) map[string]limitCost {
	r, shop := newLimitRun(t, kind, limit), &tenant{admin: shopAdmin}
	r.push(shop, "shop/app", "v0", "")
	_, manifest := r.send(http.DefaultClient, shopAdmin, http.MethodGet, "/v2/shop/app/manifests/v0", "", "")
	waitFor(t, "the image is scanned", func() bool { return strings.Contains(r.do(shopAdmin, "ListVerdicts", ""), `"scanned"`) })
	r.prepare(n)
	for first := 0; first < n; first += requestLimit {
		end := min(first+requestLimit, n)
		args := r.applyArgs(first, end)
		if n == limit.count && n <= requestLimit {
			r.wantRejected("reject all", r.applyArgs(0, n+1))
		}
		r.measure("preview", 1, func() { r.run(append(args, "--dry-run")...) })
		r.measure("apply", 1, func() { r.run(append(args, "--yes")...) })
		r.measure("repeat", 1, func() {
			if out := r.run(append(args, "--check")...); !strings.Contains(out, fmt.Sprintf(": %d unchanged", end-first)) {
				t.Fatalf("expected %d stored objects: %.500s", end-first, out)
			}
		})
		if end == limit.count {
			r.wantRejected("reject one", r.applyArgs(first, end+1))
		}
	}
	r.measure("list", 1, func() { r.run("export") })
	r.measure("pull", 100, func() {
		r.v2(shopAdmin, http.MethodGet, "shop/app/manifests/v0", "")
		r.v2(shopAdmin, http.MethodGet, "shop/app/blobs/"+shop.digests[0], "")
	})
	r.measure("push", 10, func() {
		r.push(shop, "shop/app", fmt.Sprint("dev", len(shop.digests)), "")
		// Policies deny new content under their tags, so a scanned image gets such a tag.
		r.v2(shopAdmin, http.MethodPut, fmt.Sprint("shop/app/manifests/v", len(shop.digests)), manifest)
	})
	r.must(r.node.shutDown(t))
	return r.costs
}

// prepare creates the objects and repositories that n objects need.
func (r *limitRun) prepare(n int) {
	if r.needs != "" {
		r.run("apply", "--yes", "-f", r.writeFile(slices.Compact(r.documents(r.needs, 0, n))))
	}
	if r.kind != metav1.ObjectKind_OBJECT_KIND_DESCRIPTION {
		return
	}
	const index = `{"schemaVersion": 2, "mediaType": "` + ocispec.MediaTypeImageIndex + `", "manifests": []}`
	for _, path := range r.documents("/v2/shop/r#/manifests/v1", 0, n) {
		if status, body := r.send(http.DefaultClient, shopAdmin, http.MethodPut, path, ocispec.MediaTypeImageIndex, index); status >= 300 {
			r.t.Fatalf("PUT %s: %d %s", path, status, body)
		}
	}
}

// documents fills in a text for each number from first to end, excluding end.
func (r *limitRun) documents(text string, first, end int) (documents []string) {
	for i := first; i < end; i++ {
		document := strings.ReplaceAll(text, "#", fmt.Sprintf("%05d", i))
		document = strings.ReplaceAll(document, "$team", fmt.Sprintf("team%05d", i/objectsInProject))
		documents = append(documents, r.placeholders.Replace(document))
	}
	return documents
}

func (r *limitRun) writeFile(documents []string) string {
	path := filepath.Join(r.t.TempDir(), "objects.yml")
	r.must(os.WriteFile(path, []byte(strings.Join(documents, "\n---\n")+"\n"), 0o600))
	return path
}

// applyArgs returns the command that applies the objects from first to end, excluding end. They are in one document if its keys
// would be unique.
func (r *limitRun) applyArgs(first, end int) []string {
	section := objectLimits[r.kind].section + "\n  "
	documents := r.documents(section+r.entry, first, end)
	if key, _, _ := strings.Cut(r.entry, " "); key == "-" || strings.Contains(key, "#") {
		documents = []string{section + strings.Join(r.documents(r.entry, first, end), "\n  ")}
	}
	return []string{"apply", "--prune", "--source", fmt.Sprint("from-", first), "-f", r.writeFile(documents)}
}

func (r *limitRun) run(args ...string) string {
	out, err := r.node.run(r.t.Context(), args...)
	if err != nil {
		r.t.Fatalf("%v: %.500s", args, err)
	}
	return out
}

var limitMessage = regexp.MustCompile(`(at most|may have|maximum of|limit of|more than) \d|defined twice`)

// wantRejected checks that an apply exceeds a limit, and changes nothing.
func (r *limitRun) wantRejected(operation string, args []string) {
	before := r.run("export")
	var err error
	r.measure(operation, 1, func() { _, err = r.node.run(r.t.Context(), append(args, "--yes")...) })
	if err == nil || !limitMessage.MatchString(err.Error()) {
		r.t.Fatalf("%s: expected an error that names the limit, got %.500v", operation, err)
	}
	if r.run("export") != before {
		r.t.Fatalf("%s: objects have changed", operation)
	}
}

// measure adds the mean cost of do to that of an operation.
func (r *limitRun) measure(operation string, rounds int, do func()) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	wall, cpu := timeOf(r.t, func() {
		for range rounds {
			do()
		}
	})
	runtime.ReadMemStats(&after)
	c := r.costs[operation]
	c.wall += wall / time.Duration(rounds)
	c.cpu += cpu / time.Duration(rounds)
	c.allocations += float64(after.Mallocs-before.Mallocs) / float64(rounds)
	c.bytes += float64(after.TotalAlloc-before.TotalAlloc) / float64(rounds)
	r.costs[operation] = c
}

func TestCountedObjectsNeedLinearAllocations(t *testing.T) {
	for _, kind := range []metav1.ObjectKind{metav1.ObjectKind_OBJECT_KIND_REMOTE, metav1.ObjectKind_OBJECT_KIND_CACHE} {
		r := newLimitRun(t, kind, objectLimits[kind].limits[0])
		r.prepare(1)
		r.measure("tenth", 1, func() { r.run(append(r.applyArgs(0, r.count/10), "--dry-run")...) })
		r.measure("limit", 1, func() { r.run(append(r.applyArgs(0, r.count), "--dry-run")...) })
		if few, many := r.costs["tenth"].allocations, r.costs["limit"].allocations; many > 10*few {
			t.Errorf("%v: a tenth of the limit needs %.0f allocations, and the limit %.0f", kind, few, many)
		}
		r.wantRejected("reject all", r.applyArgs(0, r.count+1))
	}
}
