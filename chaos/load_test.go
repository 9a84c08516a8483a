package chaos

import (
	"bufio"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/bench"
)

// load is what a run of equal requests gave. All but errors is of those that succeeded.
type load struct {
	requests  int
	errors    int
	perSecond float64
	latencies []time.Duration
}

func (l load) String() string {
	return fmt.Sprintf("%.0f/s, p50 %v, p99 %v, %d errors", l.perSecond, percentile(l.latencies, 50), percentile(l.latencies, 99), l.errors)
}

// hammer sends one GET over and over on each of the connections, for a time. Any answer but 200 fails the test.
func hammer(t testing.TB, addr, path, accept string, connections int, during time.Duration, headers ...string) load {
	t.Helper()
	w := bench.NewClient(nil, addr).Hammer(t.Context(),
		bench.Hammer{Path: path, Headers: append([]string{"Accept: " + accept}, headers...), Connections: connections, During: during})
	if w.Err != nil {
		t.Errorf("load on %s: %v", addr, w.Err)
	}
	return load{requests: w.Operations, errors: w.Failed, perSecond: float64(w.Operations) / w.Took.Seconds(), latencies: w.Latencies}
}

// skipAnswer reads one small answer and tells whether it had the wanted status.
func skipAnswer(in *bufio.Reader, status string) (bool, error) {
	got, _, err := bench.ReadAnswer(in)
	return strconv.Itoa(got) == status, err
}
