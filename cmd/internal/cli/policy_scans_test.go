package cli

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestExplainShowsOnlyTheAttachmentsOfItsRepository(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.do(`set_scanners {scanners {name: "trivy"}}`)
		d, vex := w.push("team/app:v1", "app"), w.push("team/app:vex", "vex")
		w.push("other/app:v1", "app")
		w.storeScanReport("team/app", d, &metav1.Finding{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH})
		w.propose(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
			Repository: "team/app", Digest: d.Bytes(), Scanner: "trivy", Attachments: &metav1.AttachmentReport{
				Documents:  []*metav1.Document{{Kind: "vex", Format: "openvex", Manifest: vex.Bytes(), Trouble: "it is broken"}},
				Statements: []*metav1.Finding{{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH, Vex: "fixed", VexHonoured: true}},
			},
		}}})
		w.wantOutput("explain team/app:v1", "suppressed by VEX: fixed", "the VEX document in "+vex.String()+" was not read: it is broken", "!1 high")
		w.wantOutput("explain other/app:v1", "1 high", "!VEX", "!openvex")

		config := digest.FromString("app")
		referrer := fmt.Sprintf(`{"schemaVersion":2,"artifactType":"application/vnd.openvex+json","layers":[],"config":{"mediaType":"a/b","digest":%q,"size":3},`+
			`"subject":{"mediaType":%q,"digest":%q,"size":1}}`, config, meta.MediaTypeImage, d)
		w.send(http.MethodPut, "team/app/manifests/"+digest.FromString(referrer).String(), referrer)
		w.wantOutput("explain team/app:v1", "the VEX document in "+digest.FromString(referrer).String()+" is not read yet")
	})
}

// The command doctor reports each entry of ScanAdvice.
func TestStatusNamesAProjectRuleWithoutAScanner(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.do(`set_project_policy {project: "team" policy {gates {name: "g" repositories: "team/**" severity: SEVERITY_HIGH}}}`)
		status, err := adminv1connect.NewStatusServiceClient(w.client(), remotetest.URL).GetStatus(w.t.Context(), &adminv1.GetStatusRequest{})
		if err != nil || !strings.Contains(fmt.Sprint(status.GetScanAdvice()), "vulnerability policy team/g applies to repositories that have no scanner") {
			w.t.Errorf("got %v, %v", status, err)
		}
	})
}

func TestProblemsOfScannersShowInExplainAndStatus(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.push("team/app:v1", "app")
		w.do(`set_scanners {scanners {name: "trivy" trouble: "10.0.0.1 is away"}}`)
		w.wantOutput("explain team/app:v1", "the scanner is down", "!10.0.0.1")
		w.do(`set_scanners {scanners {name: "trivy" database_time: 1 database_age: %d}}`, meta.MaxProxyTime)
		w.wantOutput("explain team/app:v1", "the scanner's database is out of date")
		w.do(`set_scanners {scanners {name: "trivy" warning: "10.0.0.1 is away" failures: "scans fail"}}`)
		w.wantOutput("explain team/app:v1", "has a problem with its database", "!10.0.0.1")

		status, err := adminv1connect.NewStatusServiceClient(w.client(), remotetest.URL).GetStatus(w.t.Context(), &adminv1.GetStatusRequest{})
		want := []string{"scanner trivy: 10.0.0.1 is away", "scanner trivy: scans fail"}
		if err != nil || !slices.Equal(status.GetScanAdvice(), want) || !slices.Contains(status.GetAdvice(), want[1]) {
			t.Errorf("got %v, %v", status, err)
		}
	})
}

func TestAPolicyThatAllowsPushesStillDeniesPulls(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.do(`set_scanners {scanners {name: "trivy"}}`)
		w.apply("vulnerability_policies: [{name: g, repositories: team/**, severity: high, pushes: allow, pulls: deny, unscanned: deny}]\n")
		d := w.push("team/app:v1", "app")
		w.storeScanReport("team/app", d, &metav1.Finding{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH})
		w.push("team/app:v2", "app")
		w.must(w.View(w.t.Context(), meta.Read{}, func(v *meta.View) error {
			pull, err := v.JudgePull("team/app", "v2", d, 0)
			if meta.KindOf(pull.Refusal) != metav1.Kind_KIND_DENIED {
				t.Errorf("the pull got %v", pull.Refusal)
			}
			return err
		}))
	})
}

func TestAnOutdatedScanIsReportedAndExplainRequestsItsRescan(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.do(`set_scanners {scanners {name: "trivy" database_time: 2 database_age: 1}}`)
		w.apply("vulnerability_policies: [{name: g, repositories: team/**, tags: prod-*, severity: high}]\n")
		d := w.push("team/app:v1", "app")
		w.propose(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
			Repository: "team/app", Digest: d.Bytes(), Scanner: "trivy",
			Report: &metav1.Report{Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE, DatabaseTime: 1},
		}}})
		w.wantVulnerability("search CVE-1", "images whose scan is outdated")
		w.wantOutput("explain team/app:v1", "none found, in an outdated scan")
		req := &adminv1.ExplainVerdictRequest{Repository: "team/app", Reference: "v1", Tag: "prod-1"}
		res, err := adminv1connect.NewVerdictServiceClient(w.client(), remotetest.URL).ExplainVerdict(w.t.Context(), req)
		w.must(err)
		w.must(w.View(w.t.Context(), meta.Read{}, func(v *meta.View) error {
			wanted, err := v.Wanted(metav1.Examination_EXAMINATION_SCAN, 9)
			if res.GetStanding() != rulePending || len(wanted) != 1 {
				t.Errorf("got %s and the requests %v", res.GetStanding(), wanted)
			}
			return err
		}))
	})
}
