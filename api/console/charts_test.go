package console

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
)

// command proposes a command given in text format, and returns its log index.
func (g *harness) command(format string, args ...any) uint64 {
	g.t.Helper()
	return metatest.Do(g.t, g.ledger, format, args...).GetIndex()
}

// pushWithUsage pushes an image with one layer of the given size, and records the given number of pulls.
func (g *harness) pushWithUsage(repository string, size, pulls int) {
	g.t.Helper()
	sum := sha256.Sum256(fmt.Append(nil, repository, size))
	id, layer, image := fmt.Sprintf("%x", sum[:16]), fmt.Sprintf(`\x01%x`, sum[:16]), fmt.Sprintf(`\x01%x`, sum[16:])
	revision := g.command(`open_upload {repository: %q id: %q algorithm: 1 store: "s"}`, repository, id)
	g.command(`commit_upload {repository: %q id: %q revision: %d digest: "%s" size: %d key: "solo/%[2]s/a"}`, repository, id, revision, layer, size)
	g.command(`put_manifest {repository: %q digest: "%s" media_type: "m" body: "b" size: 1 blobs: "%s"}`, repository, image, layer)
	g.command(`add_pulls {pulls {repository: %q digest: "%s" count: %d}}`, repository, image, pulls)
}

func TestChartDataIsAlsoInTables(t *testing.T) {
	g := newHarness(t)
	g.get(clusterPath).has("No storage used", "No pulls in this period")
	then := time.Now().UTC().Truncate(24 * time.Hour).Add(-3*24*time.Hour + 5*time.Hour)
	g.clock.Store(then.UnixNano())
	for i := 1; i <= 8; i++ {
		g.pushWithUsage(fmt.Sprintf("p%d/app", i), i<<10, 100*i)
	}
	g.command(`measure_day {number: %d}`, meta.DayOf(then.UnixNano()))
	g.clock.Add(int64(25 * time.Hour))
	g.pushWithUsage("p1/app", 1<<20, 1)
	date := then.Format(time.DateOnly)

	p := g.get(clusterPath)
	p.has("Day Total p1 p8 p7 p6 p5 p4 Other projects", date+" 36.0 KiB 1.0 KiB 8.0 KiB 7.0 KiB 6.0 KiB 5.0 KiB 4.0 KiB 5.0 KiB", "Storage used by all projects 1.0 MiB",
		"3,601 pulls", "Peak: 3,600 in the hour starting "+date+" 05:00 UTC", "06:00 UTC 1 "+date+" 05:00 UTC 3,600")
	p.lacks(then.AddDate(0, 0, 1).Format(time.DateOnly) + " 0 B") // That day was not measured.
	p = g.get("/ui/projects/p2?days=180")
	p.has("Day Total In use In the trash", date+" 2.0 KiB 2.0 KiB 0 B", "200 pulls")
	p.lacks("p8")
	g.get("/ui/projects/p2?days=many").has("200 pulls")
}

func TestBarsAreStackedUnderRoundAxisLevels(t *testing.T) {
	p := plotOf([]stack{{title: "a", parts: []int64{1 << 30, 0, 1 << 29}}, {label: "l"}, {title: "b", parts: []int64{0, 1}}}, []string{"x", "y", "z"}, bytesScale)
	const want = "{[{170.00 0 B} {116.67 512 MiB} {63.33 1 GiB} {10.00 1.5 GiB}] [{57.00% l}] [] " +
		"[{a 18.73% 21.87% [{x 63.33 106.67} {z 10.00 53.33}]} {b 73.40% 21.87% [{y 169.00 1.00}]}]}"
	if got := fmt.Sprint(p); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for most, want := range map[int64]string{0: "1", 4: "4", 9: "10", 41: "60", 3600: "4,000", 7e6: "8M"} {
		levels := plotOf([]stack{{parts: []int64{most}}}, []string{"x"}, countScale).Levels
		if got := levels[len(levels)-1].Text; got != want || len(levels) > plotSteps+1 {
			t.Errorf("up to %d: got %v, expected the last to be %s", most, levels, want)
		}
	}
}
