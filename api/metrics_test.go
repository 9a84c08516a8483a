package api

import (
	"errors"
	"io"
	"iter"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/pontoon-registry/pontoon/api/metrics"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestMetricNamesAreStable(t *testing.T) {
	m := metrics.New()
	r := start(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, "12345")
	}, func(c *Config) { c.Metrics = m })
	if err := m.WatchNode(func() metrics.NodeStats {
		return metrics.NodeStats{Leader: true, LeaderKnown: true, Term: 7, Applied: 41, FailureTolerance: 1, QueueBytes: 99, Panics: 2, LeaderSilence: 90 * time.Millisecond, ClusterCertificate: time.Now().Add(time.Hour)}
	}); err != nil {
		t.Fatal(err)
	}
	if err := m.WatchElections(func() iter.Seq2[string, uint64] {
		return func(yield func(string, uint64) bool) { _ = yield("late", 3) && yield("start", 1) }
	}); err != nil {
		t.Fatal(err)
	}
	if err := m.WatchProjects(func() iter.Seq2[string, int64] {
		return func(yield func(string, int64) bool) { yield("team", 1234) }
	}); err != nil {
		t.Fatal(err)
	}
	m.ObserveStorage("s3", "open", time.Second, 10, nil)
	m.ObserveStorage("fs", "list", time.Second, 1, nil)
	m.ObserveStorage("nfs", "teleport", time.Second, 0, errors.New("x"))
	m.Pulled("manifests", "ok")
	m.Pushed("blobs")
	m.Sent(5)
	m.Login("failed")
	m.Proposed(metav1.Kind_KIND_UNSPECIFIED, time.Millisecond)
	m.Proposed(metav1.Kind_KIND_OUTCOME_UNKNOWN, time.Millisecond)
	m.Proposed(metav1.Kind(999), time.Millisecond)
	m.Committed(3)
	m.ReadRound(8, time.Millisecond, errors.New("x"))

	req, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+r.registry.String()+"/v2/team/app/manifests/v1", strings.NewReader("123"))
	do(t, client(t, nil), req)
	r.waitIdle()
	_, body := get(t, client(t, nil), "http://"+r.debug.String()+"/metrics")
	for _, want := range []string{
		`registry_http_requests_total{code="201",handler="manifest",method="put"} 1`,
		`registry_http_request_duration_seconds_count{handler="manifest",method="put"} 1`,
		`registry_http_in_flight_requests{handler="manifest"} 0`,
		`registry_http_request_size_bytes_sum{handler="manifest"} 3`,
		`registry_http_response_size_bytes_sum{handler="manifest"} 5`,
		`registry_http_response_size_bytes_bucket{handler="manifest",le="1024"} 1`,
		`registry_storage_action_seconds_count{action="Reader",driver="s3aws"} 1`,
		`registry_storage_action_seconds_count{action="List",driver="filesystem"} 1`,
		`pontoon_storage_bytes_total{action="list",driver="fs"} 1`, // Released metric names must not change.
		`pontoon_storage_bytes_total{action="open",driver="s3"} 10`,
		`registry_storage_action_total{action="open"} 1`,
		`registry_storage_action_total{action="other"} 1`,
		`registry_storage_size_bytes{project="team"} 1234`,
		`registry_pulls_total{result="ok",what="manifests"} 1`,
		`pontoon_pushes_total{what="blobs"} 1`,
		`pontoon_storage_errors_total{action="other",driver="other"} 1`,
		`pontoon_http_received_bytes_total{handler="manifest"} 3`,
		`pontoon_http_sent_bytes_total{handler="manifest"} 5`,
		`pontoon_logins_total{result="failed"} 1`,
		`pontoon_proposals_total{result="ok"} 1`,
		`pontoon_proposals_total{result="outcome_unknown"} 1`,
		`pontoon_proposals_total{result="other"} 1`,
		`pontoon_proposal_seconds_count 3`,
		`pontoon_log_entry_commands_sum 3`,
		`pontoon_read_index_batch_size_sum 8`,
		`pontoon_read_index_errors_total 1`,
		`pontoon_raft_leader 1`,
		`pontoon_elections_won_total{cause="late"} 3`,
		`pontoon_leader_silence_seconds 0.09`,
		`pontoon_raft_term 7`,
		`pontoon_raft_applied_index 41`,
		`pontoon_failure_tolerance 1`,
		`pontoon_queue_bytes 99`,
		`pontoon_state_panics_total 2`,
		`pontoon_cluster_certificate_expiry_seconds 35`, // prefix of a four-digit value
		"go_goroutines ", "process_open_fds ",
	} {
		if !strings.Contains(body, want) {
			t.Errorf("no %s", want)
		}
	}
	if strings.Contains(body, "team/app") || strings.Contains(body, "pontoon_public_certificate") {
		t.Error("a repository name, or a certificate that is not there")
	}
}

func series(t *testing.T, m *metrics.Registry, name string) []*dto.Metric {
	t.Helper()
	families, err := m.Registerer().(prometheus.Gatherer).Gather()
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

func TestPullLatencyEndsAtSuccessfulResponseHeader(t *testing.T) {
	const each = 20 * time.Millisecond
	r := start(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "manifests") {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		time.Sleep(each)
		w.WriteHeader(http.StatusOK)
		time.Sleep(each)
	}, nil)
	for _, path := range []string{"blobs/sha256:" + strings.Repeat("0", 64), "manifests/v1"} {
		get(t, client(t, nil), "http://"+r.registry.String()+"/v2/app/"+path)
	}
	r.waitIdle()
	latency := series(t, r.cfg.Metrics, "pontoon_pull_latency_seconds") // blobs, manifests
	whole := series(t, r.cfg.Metrics, "registry_http_request_duration_seconds")[0].GetHistogram().GetSampleSum()
	if waited := latency[0].GetHistogram().GetSampleSum(); waited < each.Seconds() || whole-waited < each.Seconds() {
		t.Errorf("of %v s, %v count as latency", whole, waited)
	}
	if latency[1].GetHistogram().GetSampleCount() != 0 {
		t.Error("a refusal counts")
	}
}

func TestOpenConnectionsAreCounted(t *testing.T) {
	r := start(t, ok, nil)
	get(t, client(t, nil), "http://"+r.registry.String()+"/v2/")
	for _, metric := range series(t, r.cfg.Metrics, "pontoon_http_connections") {
		if metric.GetLabel()[0].GetValue() == "registry" && metric.GetGauge().GetValue() != 1 {
			t.Errorf("%v connections", metric.GetGauge().GetValue())
		}
	}
}

func TestMetricsPath(t *testing.T) {
	for path, want := range map[string]map[string]int{
		"":         {"/metrics": http.StatusOK, "/custom": http.StatusNotFound},
		"/metrics": {"/metrics": http.StatusOK},
		"/custom":  {"/metrics": http.StatusOK, "/custom": http.StatusOK},
		"none":     {"/metrics": http.StatusNotFound},
	} {
		r := start(t, ok, func(c *Config) { c.MetricsPath = path })
		for at, code := range want {
			if res, _ := get(t, client(t, nil), "http://"+r.debug.String()+at); res.StatusCode != code {
				t.Errorf("with path %q: %s answers %d, expected %d", path, at, res.StatusCode, code)
			}
		}
	}
}
