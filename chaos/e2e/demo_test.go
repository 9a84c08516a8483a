package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestTheSampleDemoPrintsWorkingLoginsAndHasRealSignatures(t *testing.T) {
	t.Parallel()
	addr := harness.FreeAddr(t)
	demo := harness.StartProcess(t, harness.LogDir(t), "demo", nil, harness.Binary(t), "demo", "--sample", "--addr", addr)
	defer func() { harness.Must(t, demo.Terminate(time.Minute)) }()
	var printed string
	harness.Eventually(t, 3*time.Minute, "the demo to print its commands", func() error {
		content, err := os.ReadFile(demo.Log.Name())
		if printed = string(content); err == nil && !strings.Contains(printed, "then push again") {
			return fmt.Errorf("it has printed:\n%s", printed)
		}
		return err
	})

	client := harness.NewClient("http://" + addr)
	harness.Must(t, client.Check(t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/shop/api/manifests/v1.2.0"))
	harness.Must(t, client.Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/platform/charts/service/manifests/0.3.0"))
	logins := regexp.MustCompile(`(?m)^  (admin|lead|developer|shop/ci) +(\S+)`).FindAllStringSubmatch(printed, -1)
	if len(logins) != 4 {
		t.Fatalf("want four logins in:\n%s", printed)
	}
	for _, login := range logins {
		account := harness.Account{Name: login[1], Password: login[2]}
		harness.Must(t, client.WithAuth(account.BasicAuth()).Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/shop/api/manifests/v1.2.0"))
	}

	config := regexp.MustCompile(`status --config (\S+)`).FindStringSubmatch(printed)[1]
	diagnosis, err := exec.CommandContext(t.Context(), harness.Binary(t), "doctor", "--config", config).CombinedOutput()
	if !strings.Contains(string(diagnosis), "pushes require a login") { // the exit code depends on the machine
		t.Errorf("doctor does not report that anonymous pushes are forbidden (%v):\n%s", err, diagnosis)
	}
	want := regexp.MustCompile(`(?s)v1\.0\.0 +\S+ +unsigned +\d+ critical[^\n]+shop/signed unmet.*v1\.2\.0 +\S+ +by shop/release +\d+ low +met`)
	harness.Eventually(t, time.Minute, "the signatures to be verified and the images scanned", func() error {
		out, err := exec.CommandContext(t.Context(), harness.Binary(t), "vulnerability", "list", "shop/api", "--config", config).CombinedOutput()
		if err == nil && !want.Match(out) {
			return fmt.Errorf("the list is:\n%s", out)
		}
		return err
	})
	for command, label := range map[string]string{
		"policy explain shop/api:v1.0.0": "Sample data, not a real scan",
		"package list shop/api:v1.0.0":   "a-sample-list-not-real-contents",
	} {
		harness.Eventually(t, time.Minute, command+" to show labelled samples", func() error {
			out, err := exec.CommandContext(t.Context(), harness.Binary(t), append(strings.Fields(command), "--config", config)...).CombinedOutput()
			if !strings.Contains(string(out), label) || !strings.Contains(string(out), "log4j-core") {
				return errors.Join(err, fmt.Errorf("it prints:\n%s", out))
			}
			return nil
		})
	}
}
