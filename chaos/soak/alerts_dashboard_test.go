package soak

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/promtest"
)

var screenshot = flag.String("screenshot", "", "absolute path of a PNG file for a screenshot of the dashboard")

// checkDashboard checks the text of the rendered panels. A legend line has a series' name, maximum and last value.
func (w *monitored) checkDashboard() {
	panels := renderDashboard(w.Prometheus)
	want := map[string][]string{
		"Alerts firing":                 {`^0$`},
		"Nodes up":                      {`^3$`},
		"Failure tolerance":             {`^1$`},
		"In the trash":                  {`^3 MiB$`},
		"Next certificate expires in":   {`^90 days$`},
		"Storage by project":            {`^models 24 MiB team \d MiB web 51\d KiB$`},
		"Quotas":                        {`^team used_bytes 60 %$`},
		"Data disks":                    {`:\d+ 9\d[.\d]* % [1-5]?\d(\.\d+)? %`},
		"Requests":                      {`2xx \d{3}`, `5xx [.0]*[1-9]`},
		"Server errors":                 {`5xx \d\d[.\d]* % 0 %`},
		"Pull latency, 95th percentile": {`blobs ([7-9]\d\d ms|[1-9][.\d]* s)`},
		"Layer traffic":                 {`sent [.\d]+ MiB/s`},
		"Unsuccessful logins":           {`failed [.0]*[1-9]`, `braked [.0]*[1-9]`},
		"Failing background jobs":       {`jobs [1-9]\d* 0`},
		"Lag":                           {`backups [.\d]+ min [.\d]+ m?s`, `webhooks [.\d]+ min 0 ms`, `audit log [.\d]+ min [.\d]+ m?s`},
	}
	for _, r := range promtest.ShippedAlerts(w.T) {
		if !promtest.IsPolicyAlert(r) && !untriggeredAlerts[r.Alert] {
			want["Alerts"] = append(want["Alerts"], r.Alert+" "+r.Labels["severity"])
		}
	}
	for title, patterns := range want {
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(panels[title]) {
				w.T.Errorf("the panel %q shows %q, want %s", title, panels[title], pattern)
			}
		}
	}
}

// dashboardData runs every panel's queries and returns the results by expression.
func dashboardData(m *promtest.Prometheus, dashboard string) map[string][]promtest.TimeSeries {
	var parsed struct {
		Panels []struct {
			Targets []struct {
				Expr    string
				Instant bool
			}
		}
	}
	harness.Must(m.T, json.Unmarshal([]byte(dashboard), &parsed))
	var jobs []string
	harness.Must(m.T, m.Get("label/job/values?match[]="+regexp.MustCompile(`label_values\((\w+), job\)`).FindStringSubmatch(dashboard)[1], &jobs))
	variables := strings.NewReplacer("$job", strings.Join(jobs, ","), "$namespace", ".*", "$__rate_interval", "8s")
	data := map[string][]promtest.TimeSeries{}
	for _, panel := range parsed.Panels {
		for _, target := range panel.Targets {
			m.Eventually(target.Expr, func() error {
				found, err := m.Query(variables.Replace(target.Expr), target.Instant)
				if data[target.Expr] = found; !slices.ContainsFunc(found, hasNumber) {
					return fmt.Errorf("no data (%w)", err)
				}
				return nil
			})
		}
	}
	return data
}

func hasNumber(s promtest.TimeSeries) bool {
	return slices.ContainsFunc(append(s.Values, s.Value), func(point []any) bool { return point != nil && point[1] != "NaN" })
}

// renderDashboard renders the dashboard in Chromium, without network access, and returns each panel's text by title.
func renderDashboard(m *promtest.Prometheus) map[string]string {
	dashboard := docpage.Read(m.T, promtest.RulesDir+"/dashboard.json").Text
	input, err := json.Marshal([]any{json.RawMessage(dashboard), dashboardData(m, dashboard), m.Began.Unix(), time.Now().Unix()})
	harness.Must(m.T, err)
	offline := clienttools.NewProgram(m.T, "unshare")
	page := filepath.Join(offline.Home, "dashboard.html")
	harness.ReplaceFile(m.T, page, strings.Replace(docpage.Read(m.T, harness.RepoPath("chaos/testdata/dashboard.html")).Text, "INPUT", string(input), 1))
	dom, err := offline.Run(m.T.Context(), "--net", harness.RequireProgram(m.T, "chromium"), "--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars",
		"--window-size=1600,2556", "--screenshot="+cmp.Or(*screenshot, page+".png"), "--dump-dom", "file://"+page)
	harness.Must(m.T, err)
	dom, _, _ = strings.Cut(dom, "<script>")
	panels, markup := map[string]string{}, regexp.MustCompile(`<[^>]*>`)
	for _, found := range regexp.MustCompile(`(?s)<section([^>]*)><h2>(.*?)</h2>(.*?)</section>`).FindAllStringSubmatch(dom, -1) {
		panels[found[2]] = strings.Join(strings.Fields(markup.ReplaceAllString(found[3], " ")), " ")
		if !strings.Contains(found[1], `data-drawn="true"`) {
			m.T.Errorf("the panel %q is empty, covered by another one, or too small", found[2])
		}
	}
	return panels
}
