package perf

import (
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// TestMeasureRegistryImport compares the speed of pontoon import with other tools. Each copies from the same distribution
// registry to a new node.
func TestMeasureRegistryImport(t *testing.T) {
	if !selected(t) {
		return
	}
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		o, repositories, tags := peerregistry.Start(t, kind, peerregistry.Options{}), 5, harness.FullOrBrief(20, 8)
		s := peerregistry.NewSource(t, o.DirectClient())
		for r := range repositories {
			for tag := range tags {
				s.PushImage(fmt.Sprint("app", r), fmt.Sprint("v", tag), harness.TarOf(t, "base", harness.RandomBytes("base", 4<<20)), harness.TarOf(t, "own", harness.RandomBytes(fmt.Sprint(r, tag), 1<<20)))
			}
		}
		each := func(t *testing.T, tool string, args func(repo string) []string) {
			p := clienttools.NewProgram(t, tool)
			for r := range repositories {
				_, err := p.Run(t.Context(), args(fmt.Sprint("/app", r))...)
				harness.Must(t, err)
			}
		}
		t.Logf("%d images in %d repositories, %.1f MB", repositories*tags, repositories, float64(s.Bytes)/1e6)
		for _, tool := range []struct {
			name string
			copy func(*testing.T, *harness.Node)
		}{
			{"import by the socket", func(_ *testing.T, n *harness.Node) { peerregistry.StartImportOn(n, "registry", o.Addr).MustComplete() }},
			{"import by --registry", func(t *testing.T, n *harness.Node) {
				peerregistry.StartImport(t, nil, "registry", o.Addr, "--registry", n.Addr).MustComplete()
			}},
			{"crane copy", func(t *testing.T, n *harness.Node) {
				each(t, "crane", func(repo string) []string {
					return []string{"copy", "--all-tags", "--jobs", "8", o.Addr + repo, n.Addr + repo}
				})
			}},
			{"skopeo sync", func(t *testing.T, n *harness.Node) {
				each(t, "skopeo", func(repo string) []string {
					return []string{"sync", "--all", "--preserve-digests", "--src", "docker", "--dest", "docker",
						"--src-tls-verify=false", "--dest-tls-verify=false", o.Addr + repo, n.Addr}
				})
			}},
		} {
			t.Run(tool.name, func(t *testing.T) {
				n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, NoAccessLog: true}).Nodes[0]
				for _, run := range []string{"first", "again"} {
					o.ResetCounts()
					began := time.Now()
					tool.copy(t, n)
					t.Logf("%s, %s: %.2f s, %d requests to the source, %.1f MB from it", tool.name, run, time.Since(began).Seconds(), o.Requests("", ""), float64(o.BytesSent(""))/1e6)
				}
				s.ExpectCopied(harness.NewClient(n.URL()), "")
			})
		}
	}, peerregistry.Distribution3)
}
