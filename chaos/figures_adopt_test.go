package chaos

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"
)

var adoptedTags = flag.Int("figures.adopted", 20_000, "how many tags TestFiguresOfAdoption adopts; a multiple of 100")

// TestFiguresOfAdoption measures both passes over 100 repositories, in which each tag has an image of three blobs. A hundredth of
// the tags move between the passes. Clients push manifests during the first.
func TestFiguresOfAdoption(t *testing.T) {
	if !*figures {
		t.Log("NOT RUN: make bench asks for it")
		return
	}
	for _, kind := range []string{"directory", "s3"} {
		t.Run(kind, func(t *testing.T) {
			place, images, moved := newFormerPlace(t, kind == "s3"), formerImages{}, formerImages{}
			for i := range *adoptedTags {
				place.write(t, images, fmt.Sprint("team/r", i%100), fmt.Sprint("v", i), fmt.Sprint(i), time.Now().Add(-time.Duration(i+1)*time.Hour))
			}
			d := newDeployment(t, newDirectory(t), options{bare: true, drain: "0s", quiet: true, extra: place.setting()})
			n := d.leader(time.Minute)
			must(t, at(n.url()).pushBlob(t.Context(), millionRepo, []byte("{}")))
			timed := func(what, want string) {
				began := time.Now()
				out, _, err := n.measured("import", "adopt", "old")
				if err != nil || !strings.Contains(out, want) {
					t.Fatalf("got %v, expected %q in:\n%s", err, want, out)
				}
				t.Logf("%s: %v; the node has had at most %d MiB\n%s", what, time.Since(began).Round(10*time.Millisecond), n.proc.peakMemory()/mib,
					out[strings.LastIndex(out, "\nlisted")+1:])
			}
			quiet := probing(t, n, "quiet", func(*probe) { pause(t.Context(), 3*time.Second) })
			busy := probing(t, n, "busy", func(*probe) { timed("first pass", fmt.Sprintf("tags: %d new", *adoptedTags)) })
			t.Logf("pushes before it: %s; meanwhile: %s", quiet, busy)
			for i := range *adoptedTags / 100 {
				place.write(t, moved, fmt.Sprint("team/r", i%100), fmt.Sprint("v", i), fmt.Sprint("later", i), time.Now())
			}
			timed("second pass", fmt.Sprintf("0 new, %d moved", len(moved)))
			moved.pull(t, n.name, at(n.url()))
		})
	}
}
