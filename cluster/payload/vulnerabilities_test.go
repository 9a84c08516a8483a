package payload

import (
	"strings"
	"testing"
)

func TestACompletedScanHasOnlyMembersThatJenkinsKnows(t *testing.T) {
	for want, scan := range map[string]*Scan{
		`"scan_status":"Success","scanner":{"name":"trivy"},"severity":"None"`: {Scanner: "trivy"},
		`"severity":"High"`:       {Totals: map[string]int32{"high": 1}},
		`{"scan_status":"Error"}`: nil,
	} {
		_, body, err := Write(Harbor, "", Message{Action: ScanComplete, Repository: "a/b", Scan: scan, Marks: Marks{Resent: true}})
		for part, present := range map[string]bool{
			want: true, `"type":"SCANNING_COMPLETED"`: true, `"id"`: false, `"pontoon"`: false, `"new_findings"`: false,
		} {
			if err != nil || strings.Contains(string(body), part) != present {
				t.Errorf("got %s, %v; want the presence of %s to be %v", body, err, part, present)
			}
		}
	}
}
