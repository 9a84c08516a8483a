// Package agents measures how fast agents distribute a layer to many hosts, without and with faults (make bench-agent). Nodes and
// hosts run in network namespaces with limited links, so it requires root.
package agents

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// With these defaults, 64 agents use about one core. At 8 Mbit/s, two cores limit their speed.
var (
	hostCount = flag.Int("agents", 64, "number of hosts, each with an agent (10 to 230)")
	layerMiB  = flag.Int64("mib", 6, "size of the layer in MiB (at least 4)")
	linkMbit  = flag.Int64("mbit", 4, "rate of each link in Mbit/s, in each direction")
	baseline  = flag.Bool("baseline", true, "also pull without agents, to measure the speed-up")
)

// summary is the result of TestDistribution. It is printed as the last line.
var summary string

func TestMain(m *testing.M) {
	code := harness.Main(m)
	if summary != "" {
		fmt.Println(summary)
	}
	os.Exit(code)
}
