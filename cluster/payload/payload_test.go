package payload

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestFormatsContainFieldsThatReceiversNeed checks the fields that Keel and Argo CD Image Updater read. An end-to-end
// test compares the whole envelope with distribution's.
func TestFormatsContainFieldsThatReceiversNeed(t *testing.T) {
	m := Message{Event: "7.1", Action: "tag.push", Time: time.Unix(9, 0), Scheme: "https", Registry: "r.test:5000", Repository: "a/b/c", Tag: "v1", Digest: "sha256:ab"}
	for format, want := range map[string]string{
		Distribution: `application/vnd.docker.distribution.events.v2+json {"events":[{"action":"push" "host":"r.test:5000" "target":{"digest":"sha256:ab","repository":"a/b/c","tag":"v1"`,
		Harbor: `application/json "type":"PUSH_ARTIFACT" "occur_at":9 "name":"b/c","namespace":"a","repo_full_name":"a/b/c" ` +
			`"resources":[{"digest":"sha256:ab","resource_url":"r.test:5000/a/b/c:v1","tag":"v1"}]`,
		CloudEvents: `application/cloudevents+json "specversion":"1.0" "subject":"a/b/c:v1" "type":"pontoon.image.push" "source":"https://r.test:5000" ` +
			`"registry":"r.test:5000","repository":"a/b/c","tag":"v1","digest":"sha256:ab"`,
	} {
		header, body, err := Write(format, "key", m)
		for _, part := range append(strings.Fields(want), m.ID()) {
			if !strings.Contains(header.Get("Content-Type")+string(body), part) {
				t.Errorf("%s lacks %s: %s, %v", format, part, body, err)
			}
		}
		mac := hmac.New(sha256.New, []byte("key"))
		if mac.Write(body); header.Get("X-Signature") != fmt.Sprintf("sha256=%x", mac.Sum(nil)) {
			t.Errorf("%s is signed with %q", format, header.Get("X-Signature"))
		}
		marked := m
		marked.CatchUp = true
		if _, with, _ := Write(format, "", marked); !bytes.Contains(with, []byte(`"catchUp":true`)) || bytes.Contains(body, []byte("catchUp")) {
			t.Errorf("%s with and without a mark: %s, %s", format, with, body)
		}
	}
	m.Action = "tag.delete"
	if _, body, _ := Write(CloudEvents, "", m); bytes.Contains(body, []byte("image")) {
		t.Errorf("a deletion would be taken for a new image: %s", body)
	}
}

func TestNewVulnerabilitiesAreSentOnlyInSupportingFormats(t *testing.T) {
	m := Message{Event: "7.1", Action: NewFindings, Registry: "r.test", Repository: "a/b", Digest: "sha256:ab", Findings: &Findings{
		Scanner: "trivy", Count: 1, Worst: []Finding{{ID: "CVE-1", Severity: "low", Package: "xz"}}, Totals: map[string]int32{"high": 2, "low": 1}, Fixable: 2,
	}}
	const findings = `{"scanner":"trivy","count":1,"worst":[{"id":"CVE-1","severity":"low","package":"xz"}]}`
	for format, want := range map[string]string{
		CloudEvents: `"type":"pontoon.finding.new" "subject":"a/b@sha256:ab" "findings":` + findings,
		Harbor:      `"type":"SCANNING_COMPLETED" "severity":"High" "summary":{"fixable":2,"summary":{"High":2,"Low":1},"total":3} "new_findings":` + findings,
	} {
		_, body, err := Write(format, "", m)
		for _, part := range strings.Fields(want) {
			if !Tells(format, NewFindings) || !bytes.Contains(body, []byte(part)) {
				t.Errorf("%s lacks %s: %s, %v", format, part, body, err)
			}
		}
	}
	if Tells(Distribution, NewFindings) {
		t.Error("distribution's receivers would get an action that they do not know")
	}
}

func TestForeignFormatsReportOnlyCausesThatTheActionDoesNotImply(t *testing.T) {
	for _, format := range []string{Distribution, Harbor} {
		for cause, want := range map[string]bool{"push": false, "restore": true} {
			_, body, err := Write(format, "", Message{Action: "tag.push", Repository: "a/b", Tag: "v1", Cause: cause})
			if bytes.Contains(body, []byte(`"pontoon":{"cause":"`+cause+`"}`)) != want || bytes.Contains(body, []byte("pontoon")) != want {
				t.Errorf("%s with %s: %s, %v", format, cause, body, err)
			}
		}
	}
}
