package chaos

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
)

const (
	monitoringDir  = "../deploy/prometheus/"
	monitoringPage = "../deploy/docs/admin/monitoring.md"
	// longestWait is the longest `for` of the shortened rules, alertPatience how long anything may take to fire or clear.
	longestWait, alertPatience = 16 * time.Second, 2 * time.Minute
)

type alertRule struct {
	Alert, For          string
	Labels, Annotations map[string]string
}

// alertName is how tests call an alert: without Pontoon, and with ! if it is critical.
func alertName(alert, severity string) string {
	return strings.TrimPrefix(alert, "Pontoon") + map[string]string{"critical": "!"}[severity]
}

func shippedAlerts(t *testing.T) (all []alertRule) {
	t.Helper()
	var file struct{ Groups []struct{ Rules []alertRule } }
	must(t, yaml.Unmarshal([]byte(readPage(t, monitoringDir+"alerts.yml").text), &file))
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

func TestTheAlertsPassTheirUnitTests(t *testing.T) {
	t.Parallel()
	must(t, run(need(t, "promtool"), "check", "rules", "--lint-fatal", monitoringDir+"alerts.yml"))
	must(t, run(need(t, "promtool"), "test", "rules", monitoringDir+"alerts_test.yml"))
	cases := readPage(t, monitoringDir+"alerts_test.yml").text
	for _, r := range shippedAlerts(t) {
		if !strings.Contains(cases, fmt.Sprintf("alertname=%q, severity=%q", r.Alert, r.Labels["severity"])) {
			t.Errorf("no unit test fires %s", alertName(r.Alert, r.Labels["severity"]))
		}
	}
}

// shortened changes only the windows and the waits of rules.
func shortened(t *testing.T, rules string) string {
	times := regexp.MustCompile(`(\[|for: )(\d+[smh])`)
	return times.ReplaceAllStringFunc(rules, func(found string) string {
		parts := times.FindStringSubmatch(found)
		d, err := time.ParseDuration(parts[2])
		must(t, err)
		if parts[1] == "[" {
			return "[" + min(d/30, 30*time.Second).String()
		}
		return parts[1] + min(d/150, longestWait).Round(time.Second).String()
	})
}

// monitor is a Prometheus that is configured as the page says. It is for one goroutine.
type monitor struct {
	t     *testing.T
	addr  string
	began time.Time
	// expected are the alerts whose cause was made and that have yet to fire; fired are those that did so.
	expected, fired map[string]bool
}

func newMonitor(t *testing.T, d *deployment) *monitor {
	t.Helper()
	m := &monitor{t: t, addr: freeAddr(t), expected: map[string]bool{}, fired: map[string]bool{}}
	rules, config := filepath.Join(d.logs, "alerts.yml"), filepath.Join(d.logs, "prometheus.yml")
	replaceFile(t, rules, shortened(t, readPage(t, monitoringDir+"alerts.yml").text))
	replaceFile(t, config, "global: {evaluation_interval: 1s}\n"+strings.NewReplacer("/etc/prometheus/pontoon/alerts.yml", rules, "15s", "2s",
		"192.0.2.11:5001", d.nodes[0].debug, "192.0.2.12:5001", d.nodes[1].debug, "192.0.2.13:5001", d.nodes[2].debug,
	).Replace(runnableBlock.FindStringSubmatch(readPage(t, monitoringPage).text)[1]))
	start(t, d.logs, "prometheus", nil, need(t, "prometheus"), "--config.file="+config, "--storage.tsdb.path="+t.TempDir(), "--web.listen-address="+m.addr)
	m.until("sum(up) == 3 unless on () ALERTS{alertstate='firing'}")
	m.began = time.Now()
	return m
}

// timeSeries has a Value from an instant query and Values from one over a range: a time, and a number as text.
type timeSeries struct {
	Metric map[string]string `json:"metric"`
	Value  []any             `json:"value"`
	Values [][]any           `json:"values"`
}

func (m *monitor) ask(path string, into any) error {
	body, err := get("http://"+m.addr+"/api/v1/"+path, 30*time.Second)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, &struct{ Data any }{into})
}

// query asks for now, or for all the time since the monitor began.
func (m *monitor) query(expr string, instant bool) ([]timeSeries, error) {
	path := "query?"
	if !instant {
		path = fmt.Sprintf("query_range?start=%d&end=%d&step=1&", m.began.Unix()+1, time.Now().Unix())
	}
	var data struct{ Result []timeSeries }
	err := m.ask(path+"query="+url.QueryEscape(expr), &data)
	return data.Result, err
}

// await is eventually, at a pace that leaves the nodes their cores.
func (m *monitor) await(what string, holds func() error) {
	m.t.Helper()
	eventually(m.t, alertPatience, what, func() error {
		err := holds()
		if err != nil {
			pause(m.t.Context(), 400*time.Millisecond)
		}
		return err
	})
}

// until waits for an expression to have a result, and does things meanwhile.
func (m *monitor) until(expr string, meanwhile ...func()) {
	m.t.Helper()
	m.await(expr, func() error {
		for _, do := range meanwhile {
			do()
		}
		if found, err := m.query(expr, true); len(found) == 0 {
			return fmt.Errorf("no result (%w)", err)
		}
		return nil
	})
}

// firing answers the summaries of what fires, by name. An expected alert counts as fired when it is there exactly once.
func (m *monitor) firing() map[string][]string {
	m.t.Helper()
	var data struct {
		Alerts []struct {
			State               string
			Labels, Annotations map[string]string
		}
	}
	must(m.t, m.ask("alerts", &data))
	all := map[string][]string{}
	for _, a := range data.Alerts {
		if name := alertName(a.Labels["alertname"], a.Labels["severity"]); a.State == "firing" {
			all[name] = append(all[name], a.Annotations["summary"])
		}
	}
	for name, said := range all {
		if m.expected[name] && len(said) == 1 {
			delete(m.expected, name)
			m.fired[name] = true
			m.t.Logf("%4.0fs %s: %s", time.Since(m.began).Seconds(), name, said[0])
			if regexp.MustCompile(`<|^ |  |\(\)`).MatchString(said[0]) {
				m.t.Errorf("the summary of %s lacks a value", name)
			}
		}
	}
	return all
}

// quiet waits until none of these alerts fires; without names, until none at all does.
func (m *monitor) quiet(names ...string) {
	m.t.Helper()
	m.await("alerts to clear", func() error {
		for name, said := range m.firing() {
			if len(names) == 0 || slices.Contains(names, name) {
				return fmt.Errorf("%s fires: %q", name, said)
			}
		}
		return nil
	})
}

// expect comes just before the cause of these alerts is made. They must be quiet then.
func (m *monitor) expect(names ...string) {
	m.t.Helper()
	m.quiet(names...)
	for _, name := range names {
		m.expected[name] = true
	}
}

// fire waits for all expected alerts, and does things meanwhile.
func (m *monitor) fire(meanwhile ...func()) {
	m.t.Helper()
	m.await("alerts to fire, each once", func() error {
		for _, do := range meanwhile {
			do()
		}
		if all := m.firing(); len(m.expected) > 0 {
			return fmt.Errorf("%s are missing in %q", slices.Sorted(maps.Keys(m.expected)), all)
		}
		return nil
	})
}

// later takes the expected alerts out of the next calls of fire, until resume is called.
func (m *monitor) later() (resume func()) {
	slow := m.expected
	m.expected = map[string]bool{}
	return func() { maps.Copy(m.expected, slow) }
}
