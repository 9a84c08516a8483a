package upgrade

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// uncoveredRanges are the key ranges in which the filled cluster needs no rows, each with the reason. The released logs in
// meta/testdata write all of them but the first three.
var uncoveredRanges = map[string]string{
	"rangeWitness":    "is local to a node, and not part of a snapshot",
	"rangeDefect":     "is written only if a command panics",
	"rangeRestoring":  "exists only during an offline restore",
	"rangeChainNote":  "needs 1,000 log entries",
	"rangeTrimmed":    "needs events that are old enough to be trimmed",
	"rangeDoomed":     "is a queue that the leader empties",
	"rangeWanted":     "is a queue that the leader empties",
	"rangeUnverified": "is a queue that the leader empties",
	"rangeAcme":       "needs an ACME server and DNS in network namespaces",

	"rangeHashRecord":       "needs 1,000 log entries",
	"rangePendingDeletion":  "is a queue that the leader empties",
	"rangeReplicaCopy":      "is a queue that the leader empties",
	"rangeScanRequest":      "is a queue that the leader empties",
	"rangeSuperseded":       "is a queue that the leader empties",
	"rangeActivityBackfill": "exists only for a moment after an upgrade to command version 10",
	"rangeCheckpoint":       "holds only progress that a job can repeat",
	"rangeMirrorUpload":     "exists only while a mirror uploads a large layer",
	"rangePartPage":         "exists only during a chunked upload of more than 32 parts to a bucket",

	"rangeRename":       "exists only during a rename",
	"rangeRegionCopy":   "is a queue that the nodes empty",
	"rangeRegionStores": "is in TestRegionsAndPackageListsSurvive",
	"rangePackageList":  "is in TestRegionsAndPackageListsSurvive",
}

// coversEveryRange fails if a key range of the release has no rows. After a release that adds a range, the test must
// therefore store such state.
func (c *filledCluster) coversEveryRange() {
	harness.Eventually(c.t, 20*time.Second, "rows in every key range", func() error {
		c.run(c.Nodes[0], "snapshot save")
		var snapshot struct{ Rows map[string]int64 }
		harness.Must(c.t, json.Unmarshal([]byte(c.run(c.Nodes[0], "snapshot inspect latest -o json")), &snapshot))
		var empty []string
		for constant, name := range c.ranges {
			if snapshot.Rows[name] == 0 && uncoveredRanges[constant] == "" {
				empty = append(empty, constant)
			}
		}
		if len(empty) > 0 {
			slices.Sort(empty)
			return fmt.Errorf("no rows in %v: store such state in state_kinds_test.go", empty)
		}
		return nil
	})
}

// releasedRanges reads the source of the release. It maps the constant of each key range to the range's name in a
// snapshot.
func releasedRanges(t *testing.T, tree string) map[string]string {
	files, err := filepath.Glob(filepath.Join(tree, "meta", "*.go"))
	harness.Must(t, err)
	var source strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		harness.Must(t, err)
		source.Write(text)
	}
	names, ranges := map[string]string{}, map[string]string{}
	// 18b9dbf lists the names in one map. Later versions have a keyRange row in each feature's file.
	for _, m := range regexp.MustCompile(`(?:\b(range[A-Z]\w*):|\{(range[A-Z]\w*),) +"([^"]+)"`).FindAllStringSubmatch(source.String(), -1) {
		names[m[1]+m[2]] = m[3]
	}
	for _, m := range regexp.MustCompile(`\b(range[A-Z]\w*) +(?:byte +)?= (0x\w+)`).FindAllStringSubmatch(source.String(), -1) {
		ranges[m[1]] = cmp.Or(names[m[1]], "range "+m[2])
	}
	if len(ranges) == 0 {
		t.Fatalf("found no key ranges in %s", tree)
	}
	return ranges
}
