package promtest

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var (
	// RulesDir is the directory of the shipped alert rules and dashboard.
	RulesDir = harness.RepoPath("deploy/prometheus")
	// monitoringPage is the path of the page about monitoring.
	monitoringPage = harness.RepoPath("deploy/docs/admin/monitoring.md")
)

// MaxPending is the longest "for" duration of the shortened rules, and alertTimeout limits how long an alert may take to
// fire or clear.
const MaxPending, alertTimeout = 16 * time.Second, 2 * time.Minute

// AlertRule is one rule of alerts.yml.
type AlertRule struct {
	Alert, For          string
	Labels, Annotations map[string]string
}

// AlertName returns the name by which tests refer to an alert: without the prefix Pontoon, and followed by ! if it is
// critical.
func AlertName(alert, severity string) string {
	return strings.TrimPrefix(alert, "Pontoon") + map[string]string{"critical": "!"}[severity]
}

// ShippedAlerts returns all rules of alerts.yml.
func ShippedAlerts(t *testing.T) (all []AlertRule) {
	t.Helper()
	var file struct{ Groups []struct{ Rules []AlertRule } }
	harness.Must(t, yaml.Unmarshal([]byte(docpage.Read(t, RulesDir+"/alerts.yml").Text), &file))
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

// IsPolicyAlert reports whether an alert is about signature and vulnerability policies. The tests in chaos/soak/scan
// trigger those alerts, and the tests in chaos/soak the others.
func IsPolicyAlert(r AlertRule) bool {
	return strings.Contains(r.Annotations["runbook_url"], "admin/policies.md")
}

// shortenDurations returns the rules with shorter range windows and "for" durations.
func shortenDurations(t *testing.T, rules string) string {
	times := regexp.MustCompile(`(\[|for: )(\d+[smh])`)
	return times.ReplaceAllStringFunc(rules, func(found string) string {
		parts := times.FindStringSubmatch(found)
		d, err := time.ParseDuration(parts[2])
		harness.Must(t, err)
		if parts[1] == "[" {
			return "[" + min(d/30, 30*time.Second).String()
		}
		return parts[1] + min(d/150, MaxPending).Round(time.Second).String()
	})
}

// Prometheus is a Prometheus server that is configured as the documentation says. It is not safe for concurrent use.
type Prometheus struct {
	T     *testing.T
	addr  string
	Began time.Time
	// expected holds the alerts that were caused and have not fired yet, and Fired those that have.
	expected, Fired map[string]bool
}

// Start starts a Prometheus that scrapes the three nodes, and waits until all are up and no alert fires.
func Start(t *testing.T, d *harness.Cluster) *Prometheus {
	t.Helper()
	m := &Prometheus{T: t, addr: harness.FreeAddr(t), expected: map[string]bool{}, Fired: map[string]bool{}}
	rules, config := filepath.Join(d.LogDir, "alerts.yml"), filepath.Join(d.LogDir, "prometheus.yml")
	harness.ReplaceFile(t, rules, shortenDurations(t, docpage.Read(t, RulesDir+"/alerts.yml").Text))
	harness.ReplaceFile(t, config, "global: {evaluation_interval: 1s}\n"+strings.NewReplacer("/etc/prometheus/pontoon/alerts.yml", rules, "15s", "2s",
		"192.0.2.11:5001", d.Nodes[0].DebugAddr, "192.0.2.12:5001", d.Nodes[1].DebugAddr, "192.0.2.13:5001", d.Nodes[2].DebugAddr,
	).Replace(docpage.RunnableBlock.FindStringSubmatch(docpage.Read(t, monitoringPage).Text)[1]))
	harness.StartProcess(t, d.LogDir, "prometheus", nil, harness.RequireProgram(t, "prometheus"), "--config.file="+config, "--storage.tsdb.path="+t.TempDir(), "--web.listen-address="+m.addr)
	m.WaitForResult("sum(up) == 3 unless on () ALERTS{alertstate='firing'}")
	m.Began = time.Now()
	return m
}

// TimeSeries is one result of a query: Value for an instant query and Values for a range query. A value is a timestamp and
// a number as a string.
type TimeSeries struct {
	Metric map[string]string `json:"metric"`
	Value  []any             `json:"value"`
	Values [][]any           `json:"values"`
}

// Get requests a path below /api/v1/ and decodes the data of the response.
func (m *Prometheus) Get(path string, into any) error {
	body, err := harness.HTTPGet("http://"+m.addr+"/api/v1/"+path, 30*time.Second)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, &struct{ Data any }{into})
}

// Query evaluates an expression now, if instant is true, or over the whole time since Start.
func (m *Prometheus) Query(expr string, instant bool) ([]TimeSeries, error) {
	path := "query?"
	if !instant {
		path = fmt.Sprintf("query_range?start=%d&end=%d&step=1&", m.Began.Unix()+1, time.Now().Unix())
	}
	var data struct{ Result []TimeSeries }
	err := m.Get(path+"query="+url.QueryEscape(expr), &data)
	return data.Result, err
}

// Eventually is harness.Eventually with a slower poll rate, which leaves the CPU to the nodes.
func (m *Prometheus) Eventually(description string, condition func() error) {
	m.T.Helper()
	harness.Eventually(m.T, alertTimeout, description, func() error {
		err := condition()
		if err != nil {
			harness.Sleep(m.T.Context(), 400*time.Millisecond)
		}
		return err
	})
}

// WaitForResult waits until an expression has a result. It calls the functions before each poll.
func (m *Prometheus) WaitForResult(expr string, meanwhile ...func()) {
	m.T.Helper()
	m.Eventually(expr, func() error {
		for _, do := range meanwhile {
			do()
		}
		if found, err := m.Query(expr, true); len(found) == 0 {
			return fmt.Errorf("no result (%w)", err)
		}
		return nil
	})
}

// firing returns the summaries of the firing alerts by name. An expected alert counts as fired when exactly one instance
// fires. JobFails may fire for several jobs, which can fail for one cause.
func (m *Prometheus) firing() map[string][]string {
	m.T.Helper()
	var data struct {
		Alerts []struct {
			State               string
			Labels, Annotations map[string]string
		}
	}
	harness.Must(m.T, m.Get("alerts", &data))
	all := map[string][]string{}
	for _, a := range data.Alerts {
		if name := AlertName(a.Labels["alertname"], a.Labels["severity"]); a.State == "firing" {
			all[name] = append(all[name], a.Annotations["summary"])
		}
	}
	for name, summaries := range all {
		if m.expected[name] && (len(summaries) == 1 || name == "JobFails") {
			delete(m.expected, name)
			m.Fired[name] = true
			m.T.Logf("%4.0fs %s: %s", time.Since(m.Began).Seconds(), name, summaries[0])
			if regexp.MustCompile(`<|^ |  |\(\)`).MatchString(summaries[0]) {
				m.T.Errorf("the summary of %s lacks a value", name)
			}
		}
	}
	return all
}

// WaitCleared waits until none of the named alerts fires, or no alert at all if there are no names.
func (m *Prometheus) WaitCleared(names ...string) {
	m.T.Helper()
	m.Eventually("alerts to clear", func() error {
		for name, summaries := range m.firing() {
			if len(names) == 0 || slices.Contains(names, name) {
				return fmt.Errorf("%s fires: %q", name, summaries)
			}
		}
		return nil
	})
}

// Expect waits until the alerts are clear and marks them as expected. Call it just before causing them.
func (m *Prometheus) Expect(names ...string) {
	m.T.Helper()
	m.WaitCleared(names...)
	for _, name := range names {
		m.expected[name] = true
	}
}

// ExpectLater excludes the currently expected alerts from WaitFired until resume is called.
func (m *Prometheus) ExpectLater() (resume func()) {
	slow := m.expected
	m.expected = map[string]bool{}
	return func() { maps.Copy(m.expected, slow) }
}

// WaitFired waits until all expected alerts have fired. It calls the functions before each poll.
func (m *Prometheus) WaitFired(meanwhile ...func()) {
	m.T.Helper()
	m.Eventually("alerts to fire, each once", func() error {
		for _, do := range meanwhile {
			do()
		}
		if all := m.firing(); len(m.expected) > 0 {
			return fmt.Errorf("%s are missing in %q", slices.Sorted(maps.Keys(m.expected)), all)
		}
		return nil
	})
}
