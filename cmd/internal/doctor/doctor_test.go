package doctor

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cmd/config"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// brief returns the report of the findings without their texts.
func brief(all findings) string {
	var lines []string
	for _, f := range all.report().GetFindings() {
		lines = append(lines, strings.Join(append([]string{f.GetLevel(), f.GetCheck()}, f.GetNodes()...), " "))
	}
	return strings.Join(lines, "; ")
}

func TestHangingCheckIsReportedAndNotRestarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c checker
		var begun atomic.Int32
		checks := []check{
			{"store", "a mount", func(context.Context) findings { begun.Add(1); <-t.Context().Done(); return nil }},
			{"disk", "a disk", func(context.Context) findings { return ok("disk", "fine") }},
		}
		for range 2 {
			began := time.Now()
			if got := brief(c.run(t.Context(), checks)); got != "ok disk; problem store" || time.Since(began) != checkTimeout || begun.Load() != 1 {
				t.Errorf("got %q after %v, begun %d times", got, time.Since(began), begun.Load())
			}
		}
	})
}

func TestDiagnosisFinishesIfLoadingConfigurationHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		res, err := Diagnosis{
			Host: config.Host{Name: "here"},
			Load: func() (*config.Loaded, error) { <-t.Context().Done(); return nil, os.ErrClosed },
			Connect: func(context.Context) (adminv1connect.DoctorServiceClient, adminv1connect.StatusServiceClient, error) {
				<-t.Context().Done()
				return nil, nil, os.ErrClosed
			},
		}.Run(t.Context())
		if got := brief(res.GetFindings()); err != nil || got != "problem config here; problem node here" || time.Since(began)+checkTimeout >= 30*time.Second {
			t.Errorf("got %q, %v after %v, and the checks of a host may follow", got, err, time.Since(began))
		}
	})
}

func TestMeasurementThresholds(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	quorum := func(voters, tolerance int32, leader string, alone bool) findings {
		return diagnoseQuorum(&adminv1.GetStatusResponse{Cluster: &adminv1.ClusterStatus{Voters: voters, FailureTolerance: tolerance, Leader: leader}}, alone)
	}
	for name, c := range map[string]struct {
		got  findings
		want string
	}{
		"one slow sync":           {diagnoseSyncs([]time.Duration{ms, s, ms}), "ok fsync"},
		"slow syncs":              {diagnoseSyncs([]time.Duration{50 * ms, ms, s}), "warning fsync"},
		"very slow syncs":         {diagnoseSyncs([]time.Duration{500 * ms}), "problem fsync"},
		"a late answer":           {diagnoseClocks([]clockOffset{{"a", 0, 0}, {"b", 2 * s, 2 * s}, {"c", 0, ms}}), "ok clock"},
		"the asker's clock":       {diagnoseClocks([]clockOffset{{"a", 0, 0}, {"b", 2 * s, ms}, {"c", 2 * s, ms}}), "warning clock a"},
		"little space":            {diagnoseSpace(disk.Figures{Free: 399, MinFree: 100}, nil), "warning disk"},
		"enough space":            {diagnoseSpace(disk.Figures{Free: 400, MinFree: 100}, nil), "ok disk"},
		"alone by design":         {quorum(1, 0, "a", true), "note quorum"},
		"left alone":              {quorum(1, 0, "a", false), "warning quorum"},
		"four of five":            {quorum(5, 1, "a", false), "warning quorum"},
		"no leader":               {quorum(3, 1, "", false), "problem quorum"},
		"a mount that is missing": {probeDirectory("store", filepath.Join(t.TempDir(), "absent")), "problem store"},
	} {
		if got := brief(c.got); got != c.want {
			t.Errorf("%s: got %q, expected %q", name, got, c.want)
		}
	}
}

func TestUnusableHtpasswdLineIsAWarning(t *testing.T) {
	dir, host := t.TempDir(), config.Host{Name: "here"}
	if err := os.WriteFile(dir+"/users", []byte("ann:$2a$10$"+strings.Repeat("a", 53)+"\nbob:plain\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const text = "{version: 0.1, cluster: {datadir: DIR/data}, storage: {filesystem: {rootdirectory: DIR/layers}}, auth: {htpasswd: {path: DIR/users}}}"
	l, err := config.Parse("config.yml", []byte(strings.ReplaceAll(text, "DIR", dir)), host)
	if err != nil {
		t.Fatal(err)
	}
	got := diagnoseConfig(t.Context(), l, host).report().GetFindings()
	if worst := got[len(got)-1]; worst.GetLevel() != LevelWarning || !strings.Contains(worst.GetText(), "this line cannot be used to log in") {
		t.Errorf("got %v", got)
	}
}

func TestFindingTextIsSanitizedAndTruncated(t *testing.T) {
	got := problem("store", "%s", "a\nb\t\x1b[2J\xff"+strings.Repeat("x", 1<<20))[0].GetText()
	if !strings.HasPrefix(got, "a; b  [2J\ufffdx") || len([]rune(got)) != maxTextLength {
		t.Errorf("got %.40q, %d bytes", got, len(got))
	}
}

func TestIssuersAreChecked(t *testing.T) {
	const key = `{"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`
	keys := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, key) })
	good, untrusted := httptest.NewServer(keys), httptest.NewTLSServer(keys)
	defer good.Close()
	defer untrusted.Close()
	for url, want := range map[string]string{good.URL: "ok issuers", untrusted.URL: "problem issuers"} {
		c, err := config.Parse("p.yml", fmt.Appendf(nil, "version: 0.1\nauth: {oidc: [{name: ci, audience: r, issuer: %q, jwks: %[1]q}]}", url), config.Host{Name: "here"})
		if err != nil {
			t.Fatal(err)
		}
		var got findings
		for _, one := range (target{config: c.Config}).checks() {
			if one.name == "issuers" {
				got = one.run(t.Context())
			}
		}
		if brief(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}
