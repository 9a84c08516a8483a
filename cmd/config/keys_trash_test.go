package config

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestTrashWindowsArePassedToTheCluster(t *testing.T) {
	for text, want := range map[string]*metav1.Trash{
		"":            {Keep: int64(14 * day), IsDefault: true},
		"keep: 14d":   {Keep: int64(14 * day)},
		"keep: 0":     {},
		"keep: 1d12h": {Keep: int64(36 * time.Hour)},
		"keep: 0, patterns: ['ci/**:latest=2h', 'team/*=3650d']": {Windows: []*metav1.Window{
			{Repositories: "ci/**", Tags: "latest", Keep: int64(2 * time.Hour)}, {Repositories: "team/*", Keep: int64(3650 * day)},
		}},
	} {
		if got := mustParse(t, "version: 0.1\ntrash: {"+text+"}\n").ForCluster(nil, nil, nil).Settings.GetTrash(); !proto.Equal(got, want) {
			t.Errorf("%s: got %v", text, got)
		}
	}
}

func TestInvalidTrashAndPullSettingsAreRejected(t *testing.T) {
	for key, values := range map[string][]string{
		"trash.keep":     {"14", "-1h", "6mo", "3651d", "522w", "1d-1h", "d"},
		"trash.patterns": {"ci/**", "=1d", "ci/**=", "ci/**:=1d", "CI=1d", "ci=-1h"},
		"pulls.ignore":   {"mirror", "agent:", "agent:*", "agent: trivy", "robot:", "user:*", "group:ci"},
	} {
		for _, value := range values {
			if got := problems(t, "version: 0.1\n"+strings.Replace(key, ".", ": {", 1)+": '"+value+"'}\n"); !strings.Contains(got, "p.yml:2: "+key+": got") {
				t.Errorf("%s %q: got %q", key, value, got)
			}
		}
	}
}

func TestScannersAreIgnoredUnlessAnotherListIsGiven(t *testing.T) {
	for text, want := range map[string]string{"": "scanners", "ignore: []": "", "ignore: [robot:mirror, agent:trivy*]": "robot:mirror agent:trivy*"} {
		c := mustParse(t, "version: 0.1\npulls: {"+text+"}\n")
		got := c.ForOCI(nil, nil)
		if strings.Join(got.PullsIgnore, " ") != want || c.Shared()["pulls.ignore"] != "["+want+"]" || filepath.Dir(got.PullsMarker) != c.Cluster.DataDir {
			t.Errorf("%s: got %q, shared %q, marker %s", text, got.PullsIgnore, c.Shared()["pulls.ignore"], got.PullsMarker)
		}
	}
}
