package producttest

import (
	"errors"
	"flag"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

var yearFlag = flag.Bool("product.year", false, "run the tests of long-term growth in full")

const (
	// yearDays ends with the two windows that are compared. The longest retention period, 400 days, has passed before the first.
	yearDays, windowDays = 540, 60
	// restoreDay is the day on which the cluster is replaced.
	restoreDay = 0
)

// sizes holds measurements by name, such as that of a key range or a folder.
type sizes map[string]meta.RangeSize

func (s sizes) add(name string, rows, bytes int64) {
	s[name] = meta.RangeSize{Rows: s[name].Rows + rows, Bytes: s[name].Bytes + bytes}
}

// TestYear checks that only the documented rows and files grow, with the default retention periods. Without -product.year, it only
// checks that the workload runs.
//
//test:year
func TestYear(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	synctest.Test(t, func(t *testing.T) {
		y := openYear(t, map[string]string{"trash.keep": "14d", "gc.grace": "1h", "gc.delay": "24h"})
		days := 2 * teamDays
		if *yearFlag {
			days = yearDays
		}
		var samples []sizes
		var replaced string
		for day := 0; day < days; day += teamDays {
			y.work(day)
			if day == restoreDay {
				replaced = y.replaceCluster()
			}
			y.check(y.world.Skip(t.Context(), y.started.AddDate(0, 0, day+teamDays), func() {
				samples = append(samples, y.measureStored(y.world.Main))
			}))
		}
		documented := readGrowthPage(t, samples[len(samples)-1])
		if *yearFlag {
			checkGrowth(t, samples, documented)
			y.checkReplacedClusterIsGone(replaced)
		}
	})
}

var varyingName = regexp.MustCompile(`\b([a-f]{2}|[a-f]{8}|[a-z]*[0-9][0-9a-zA-Z]*)\b(-[0-9a-zA-Z]+)*`)

// onlyCounted matches the files whose size is ignored: databases, copies of the rows, and limited lists of starts and leader terms.
var onlyCounted = regexp.MustCompile(`^/data/(state|packages|boots|elections)|/full/|/pontoon-head/`)

// measureStored measures each key range and each kind of file of a stopped site.
func (y *yearWorkload) measureStored(s *site.Site) sizes {
	path, err := state.Path(filepath.Join(s.Dir, "data"))
	y.check(err)
	store, err := kv.Open(path, kv.Options{})
	y.check(err)
	defer store.Close()
	opened, err := meta.Open(store)
	y.check(err)
	defer opened.Close()
	v := opened.View()
	defer v.Close()
	all, err := v.RangeSizes()
	y.check(err)
	y.eachFile(func(name string, info fs.FileInfo) {
		kind, bytes := varyingName.ReplaceAllString(name, "*"), info.Size()
		if info.IsDir() || onlyCounted.MatchString(name) {
			bytes = 0
		}
		sizes(all).add(kind, 1, bytes)
	})
	return all
}

func (y *yearWorkload) eachFile(visit func(name string, info fs.FileInfo)) {
	y.check(filepath.Walk(y.world.Main.Dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			visit(strings.TrimPrefix(path, y.world.Main.Dir), info)
		}
		if errors.Is(err, fs.ErrNotExist) && path != y.world.Main.Dir { // The running server has deleted it.
			return nil
		}
		return err
	}))
}

func (y *yearWorkload) checkReplacedClusterIsGone(id string) {
	y.check(y.world.Main.Stop())
	y.eachFile(func(name string, info fs.FileInfo) {
		if !info.IsDir() && (strings.Contains(name, "pontoon-backup/"+id) || strings.Contains(name, "pontoon-audit/"+id)) {
			y.t.Errorf("the replaced cluster has left %s", name)
		}
	})
}

// increase returns the difference between the means of the last two windows of n samples, and the earlier mean.
func increase(samples []sizes, name string, n int) (added, before meta.RangeSize) {
	mean := func(window []sizes) meta.RangeSize {
		sum := sizes{}
		for _, s := range window {
			sum.add(name, s[name].Rows, s[name].Bytes)
		}
		return meta.RangeSize{Rows: sum[name].Rows / int64(n), Bytes: sum[name].Bytes / int64(n)}
	}
	before, after := mean(samples[len(samples)-2*n:][:n]), mean(samples[len(samples)-n:])
	return meta.RangeSize{Rows: after.Rows - before.Rows, Bytes: after.Bytes - before.Bytes}, before
}

// The Raft log keeps the size of its peak, which bbolt rounds up to a power of two. The peak can be in any round, so the file is compared
// with four times cluster.log.size instead of its earlier size.
const raftLogFile, maxRaftLogBytes = "/data/raft/log.*", 4 << 20

func checkGrowth(t *testing.T, samples []sizes, documented map[string]documentedGrowth) {
	const teams = windowDays / teamDays
	last := samples[len(samples)-1]
	for _, name := range slices.Sorted(maps.Keys(last)) {
		filled := slices.ContainsFunc(samples, func(s sizes) bool { return s[name].Rows > 0 })
		if !filled && !slices.Contains(emptyRanges, name) {
			t.Errorf("%q was always empty: fill it with a command in testdata/year", name)
		}
		added, before := increase(samples, name, teams)
		if added != (meta.RangeSize{}) {
			t.Logf("%q changes from %+v by %+v in %d days", name, before, added, windowDays)
		}
		// The thresholds are below one row or name for each team, and above the variation between runs.
		grows := added.Rows >= max(teams/2, before.Rows/100) || added.Bytes >= max(5*teams, before.Bytes/20)
		rows, bytes := added.Rows*365/windowDays, added.Bytes*365/windowDays
		switch want, listed := documented[name]; {
		case name == raftLogFile:
			if last[name].Bytes > maxRaftLogBytes {
				t.Errorf("%q has %d bytes, want at most %d", name, last[name].Bytes, maxRaftLogBytes)
			}
		case !listed && grows:
			t.Errorf("%q grows by %d rows or files and %d bytes a year: delete them, or explain it in %s", name, rows, bytes, growthPage)
		case want.maxRows > 0 && last[name].Rows > want.maxRows:
			t.Errorf("%q has %d rows, but %s states a limit of %d", name, last[name].Rows, growthPage, want.maxRows)
		case want.bytes > 0 && (bytes < want.bytes*3/4 || bytes > want.bytes*5/4):
			t.Errorf("%q grows by %d bytes a year, but %s states %d", name, bytes, growthPage, want.bytes)
		}
	}
}

// emptyRanges may be empty at the end of every round.
var emptyRanges = []string{
	// These have a single row, or rows that the workload deletes within a round.
	"absent", "activity backfill", "audit retention", "departed", "doomed", "pin", "range 0x27", "range 0x5c", "region stores",
	"replica copy", "scan request", "store roles", "ticket attempts", "wanted",
	// These have a fixed limit.
	"anomaly alert", "defect", "run", "set aside",
	// Only an import fills these.
	"adopted store", "faulty", "imported credential", "imported credential name", "imported login", "seen", "served", "unverified",
	// The workload does not use the features of these, so their growth is unchecked.
	"delegated entry", "join token", "mirror upload", "package list", "part page", "range 0x39", "range 0x3c", "region copy",
	"restored tag", "scrub finding", "superseded piece", "ticket",
}

// growthPage is the only list of exceptions, so that the manual cannot disagree with the test.
const growthPage = "deploy/docs/reference/growth.md"

// documentedGrowth has either the bytes that are added in a year, or a limit that a year does not reach.
type documentedGrowth struct{ bytes, maxRows int64 }

func readGrowthPage(t *testing.T, known sizes) map[string]documentedGrowth {
	page, err := os.ReadFile("../../../../" + growthPage)
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]documentedGrowth{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(.+?)` .*\\| ([0-9,]+) (bytes|rows?) \\|$").FindAllStringSubmatch(string(page), -1) {
		n, err := strconv.ParseInt(strings.ReplaceAll(row[2], ",", ""), 10, 64)
		if _, exists := known[row[1]]; err != nil || !exists {
			t.Errorf("%s: expected a key range and a number in %s", growthPage, row[0])
		}
		if row[3] == "bytes" {
			documented[row[1]] = documentedGrowth{bytes: n}
		} else {
			documented[row[1]] = documentedGrowth{maxRows: n}
		}
	}
	return documented
}
