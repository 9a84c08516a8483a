package metrics

import (
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// series returns the series of the named metric in a scrape.
func series(t *testing.T, m *Registry, name string) []*dto.Metric {
	t.Helper()
	families, err := m.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()
		}
	}
	return nil
}

type exampleStats struct {
	leader bool
	queues []string
}

func reportExample(out Samples, s exampleStats) {
	out.Counter("jobs_total", "Jobs.", 7)
	out.If(s.leader).Gauge("lag_seconds", "Lag.", 2)
	for _, queue := range Each(out, s.queues) {
		out.With("queue", queue).Gauge("waiting", "Waiting jobs.", float64(len(queue)))
	}
}

func TestCollectorDescribesAbsentMetricsWithoutCallingTheSource(t *testing.T) {
	descs := make(chan *prometheus.Desc, 10)
	NewCollector(nil, reportExample).Describe(descs)
	close(descs)
	var names []string
	for desc := range descs {
		names = append(names, strings.Split(desc.String(), `"`)[1])
	}
	if want := []string{"jobs_total", "lag_seconds", "waiting"}; !slices.Equal(names, want) {
		t.Errorf("described %q, want %q", names, want)
	}
}

func TestCollectorReportsTheCurrentStats(t *testing.T) {
	m := New()
	var stats exampleStats
	m.Registerer().MustRegister(NewCollector(func() exampleStats { return stats }, reportExample))
	if n := len(series(t, m, "lag_seconds")) + len(series(t, m, "waiting")); n != 0 {
		t.Errorf("empty stats have %d optional series", n)
	}
	if got := series(t, m, "jobs_total")[0].GetCounter().GetValue(); got != 7 {
		t.Errorf("the counter is %v, want 7", got)
	}
	stats = exampleStats{leader: true, queues: []string{"a", "bcd"}}
	got := []float64{value(t, m, "lag_seconds", ""), value(t, m, "waiting", "a"), value(t, m, "waiting", "bcd")}
	if want := []float64{2, 1, 3}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
