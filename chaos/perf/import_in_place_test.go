package perf

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

var importedTags = flag.Int("perf.adopted", 20_000, "number of tags that TestMeasureImportInPlace imports; a multiple of 100")

// TestMeasureImportInPlace measures two import passes over 100 repositories, in which each tag has an image of three
// blobs. One percent of the tags move between the passes. Clients push manifests during the first pass.
func TestMeasureImportInPlace(t *testing.T) {
	if !selected(t) {
		return
	}
	for _, kind := range []string{"directory", "s3"} {
		t.Run(kind, func(t *testing.T) {
			place, images, moved := peerregistry.NewOldStore(t, kind == "s3"), peerregistry.Images{}, peerregistry.Images{}
			for i := range *importedTags {
				place.WriteImage(t, images, fmt.Sprint("team/r", i%100), fmt.Sprint("v", i), fmt.Sprint(i), time.Now().Add(-time.Duration(i+1)*time.Hour))
			}
			d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, DrainDelay: "0s", NoAccessLog: true, ExtraYAML: place.Config()})
			n := d.Leader(time.Minute)
			harness.Must(t, harness.NewClient(n.URL()).PushBlob(t.Context(), loadgen.ProbeRepo, []byte("{}")))
			timed := func(what, want string) {
				began := time.Now()
				out, _, err := n.MeasureCLI("import", "adopt", "old")
				if err != nil || !strings.Contains(out, want) {
					t.Fatalf("got %v, expected %q in:\n%s", err, want, out)
				}
				t.Logf("%s: %v; the node's peak memory is %d MiB\n%s",
					what, time.Since(began).Round(10*time.Millisecond), n.Proc.PeakMemory()/harness.MiB,
					out[strings.LastIndex(out, "\nlisted")+1:])
			}
			quiet := loadgen.WithProbe(t, n, "quiet", func(*loadgen.Probe) { harness.Sleep(t.Context(), 3*time.Second) })
			busy := loadgen.WithProbe(t, n, "busy", func(*loadgen.Probe) {
				timed("first pass", fmt.Sprintf("tags: %d new", *importedTags))
			})
			t.Logf("pushes before the import: %s; during the import: %s", quiet, busy)
			for i := range *importedTags / 100 {
				place.WriteImage(t, moved, fmt.Sprint("team/r", i%100), fmt.Sprint("v", i), fmt.Sprint("later", i), time.Now())
			}
			timed("second pass", fmt.Sprintf("0 new, %d moved", len(moved)))
			moved.ExpectAll(t, n.Name, harness.NewClient(n.URL()))
		})
	}
}
