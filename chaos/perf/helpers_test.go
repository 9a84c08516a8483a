package perf

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const gib = 1 << 30

// rate returns the throughput in MB (10^6 bytes) per second.
func rate(size int64, took time.Duration) float64 { return float64(size) / 1e6 / took.Seconds() }

// pushToRead pushes a manifest of typical size with the tag latest.
func pushToRead(t *testing.T, r *harness.Client, repo string) []byte {
	t.Helper()
	config := []byte("{}")
	harness.Must(t, r.PushBlob(t.Context(), repo, config))
	body := harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaEmpty, config)), ArtifactType: "chaos/read",
		Annotations: map[string]string{"padding": strings.Repeat("x", 1500)}}.Encode()
	harness.Must(t, r.PutManifest(t.Context(), repo, "latest", harness.MediaManifest, body))
	return body
}

// selected reports whether -perf.only matches the name of the test.
func selected(t *testing.T) bool {
	t.Helper()
	only, err := regexp.Compile(*benchOnly)
	harness.Must(t, err)
	return only.MatchString(t.Name())
}

// load is the result of repeating one request. All fields except errors cover only successful requests.
type load struct {
	requests  int
	errors    int
	perSecond float64
	latencies []time.Duration
}

func (l load) String() string {
	return fmt.Sprintf("%.0f/s, p50 %v, p99 %v, %d errors", l.perSecond, harness.Percentile(l.latencies, 50), harness.Percentile(l.latencies, 99), l.errors)
}

// hammer repeats one GET on each connection for the given duration. Any status other than 200 fails the test.
func hammer(t testing.TB, addr, path, accept string, connections int, during time.Duration, headers ...string) load {
	t.Helper()
	w := bench.NewClient(nil, addr).Hammer(t.Context(),
		bench.Hammer{Path: path, Headers: append([]string{"Accept: " + accept}, headers...), Connections: connections, During: during})
	if w.Err != nil {
		t.Errorf("load on %s: %v", addr, w.Err)
	}
	return load{requests: w.Operations, errors: w.Failed, perSecond: float64(w.Operations) / w.Took.Seconds(), latencies: w.Latencies}
}
