package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestJiraTokenIsNotShownAndItsFileIsReread(t *testing.T) {
	const section = "version: 0.1\njira: {url: 'https://j.test/jira/', user: u, project: sec, severity: High, "
	c := mustParse(t, section+"token: CANARY}")
	if printed, err := c.YAML(); err != nil || strings.Contains(fmt.Sprint(string(printed), c.Shared()), "CANARY") {
		t.Errorf("%s\n%v, %v", printed, c.Shared(), err)
	}
	file := filepath.Join(t.TempDir(), "token")
	j, err := mustParse(t, section+"tokenfile: "+file+"}").ForJira()
	if got := fmt.Sprintln(j.URL, j.Project, j.Severity, err); got != "https://j.test/jira SEC SEVERITY_HIGH <nil>\n" {
		t.Error(got)
	}
	for _, want := range []string{"first", "second"} {
		if err := os.WriteFile(file, []byte("\ufeff"+want+" \r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := j.Token(); got != want {
			t.Errorf("got %q, %v", got, err)
		}
	}
}

func TestInvalidJiraSectionIsRejected(t *testing.T) {
	const valid = "url: 'https://j', user: u, token: t, project: SEC, "
	for section, want := range map[string]string{
		"project: SEC":                      "needs jira.url",
		"url: 'https://u:CANARY@j'":         "without credentials",
		"url: 'https://j'":                  "needs jira.user",
		"url: 'https://j', project: My app": "key of a Jira project",
		valid + "tokenfile: f":              "exactly one of",
		valid + "fields: '[]'":              "a JSON object",
		valid + `fields: '{"labels": []}'`:  "cannot replace the field labels",
	} {
		if _, err := Parse("p.yml", []byte("version: 0.1\njira: {"+section+"}"), testHost()); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "CANARY") {
			t.Errorf("%s: got %v, want %q", section, err, want)
		}
	}
}
