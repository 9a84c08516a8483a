package cli

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/census"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const projectPolicyFile = "signers:\n  - {name: release, key: other.pub}\nrequire:\n  - {name: signed, tags: v*, signed_by: release}\n"

func TestProjectAdminManagesOwnPolicy(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		good := w.push("team/app:v1", "good")
		w.sign("team/app", good, "other")
		w.push("team/app:v2", "bare")
		w.push("team/app:prod-1", "bare")
		w.push("bank/app:v1", "bare")
		registry := strings.Replace(signaturePolicyFile, "team/**", "[team/**, bank/**]", 1) + "  - {name: vault, repositories: bank/**, signed_by: release}\n"
		w.apply(registry, "revision 1")

		w.as = "ann"
		w.write("own.yml", projectPolicyFile)
		w.wantOutput("policy show", "error: ", "add --project PROJECT")
		w.wantOutput("policy apply $own.yml --project bank --yes", "error: ", "may not")
		w.wantOutput("policy apply $own.yml --project team --yes", "+ repositories: team/**", "team/app:v2|team/signed|", "applies to 2 existing tags, of which 1 would not pass", "set as revision 1")
		w.wantOutput("policy show --project team", projectPolicyFile, "#   signature policy signed\n#       repositories: team/**\n", "!bank", "!vault")
		w.wantOutput("policy show --project team json", `"registry":{`, "!bank", "!vault", "!asAnnwroteit")
		w.wantOutput("explain team/app:v2", "error: exit 4", "signature policy team/signed: unmet")

		shown, err := w.cli("policy show --project team")
		w.must(err)
		w.write("own.yml", shown)
		w.wantOutput("policy apply $own.yml --project team --yes", "only the text of the file differs")
		if again, _ := w.cli("policy show --project team"); again != shown {
			t.Errorf("got\n%s\nafter applying\n%s", again, shown)
		}
		w.write("own.yml", "gates:\n  - {name: g, repositories: bank/**, severity: high}\n")
		w.wantOutput("policy apply $own.yml --project team --yes", "error: ", "own.yml:2", "not within the project")

		w.as = "root"
		w.apply(registry, "nothing to change", "!team/signed")
		w.wantOutput("list team/app", "team/signed unmet")
	})
}

func TestCensusIncludesProjectRules(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.push("team/app:v1", "bare")
		w.write("own.yml", projectPolicyFile+"gates:\n  - {name: sound, severity: high}\n")
		w.wantOutput("policy apply $own.yml --project team --yes", "set as revision 1")
		c := &census.Census{Ledger: w}
		ctx, end := context.WithCancel(w.t.Context())
		var leader sync.WaitGroup
		defer leader.Wait()
		defer end()
		leader.Go(func() { _ = c.Lead(ctx) })
		if time.Sleep(time.Minute); c.Figures() == nil || c.Figures().Unsigned != 1 || c.Figures().Unwatched != 1 {
			w.t.Errorf("got %+v", c.Figures())
		}
	})
}

func TestPolicyDeniesProjectExemptions(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.do(withScanner)
		w.storeScanReport("team/app", w.push("team/app:dev", "holed"), criticalVulnerability())
		w.as = "ann"
		w.wantOutput("exempt CVE-2024-3094 team/** --for 1h --reason r")
		w.as = "root"
		w.apply(strings.Replace(vulnerabilityPolicyFile, "}", ", project_exemptions: deny}", 1), "+ project_exemptions: deny")
		w.wantOutput("explain team/app:dev --tag prod-1", "error: exit 4", "have a registry-wide admin run", "!exempt: cve")
		w.wantOutput("exemptions", "policy sound ignores cve-2024-3094 in team/**")
		w.wantOutput("exemptions json", `"ignoredBy":["sound"]`)
		w.wantOutput("exempt CVE-2024-3094 team/** --for 1h --reason r json", "!sound")
		w.wantOutput("explain team/app:dev --tag prod-1", "exempt: cve-2024-3094", "can be set")
	})
}

func TestProjectSignerWithCostlyPatternIsRejected(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		signer := &metav1.Signer{Name: "ci", Kind: &metav1.Signer_Keyless{Keyless: &metav1.KeylessSigner{SubjectPattern: strings.Repeat("a{1000}", 3)}}}
		_, err := adminv1connect.NewProjectPolicyServiceClient(w.client(), remotetest.URL).SetProjectPolicy(w.t.Context(),
			&adminv1.SetProjectPolicyRequest{Project: "team", Policy: &metav1.VerdictPolicy{Signers: []*metav1.Signer{signer}}})
		if err == nil || !strings.Contains(err.Error(), "too many repetitions") {
			t.Errorf("got %v", err)
		}
	})
}

func TestPromotionPreviewWaitsForTheSignersOfItsTarget(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		d := w.push("staging/app:rc", "good")
		w.sign("staging/app", d, "other")
		w.write("own.yml", projectPolicyFile)
		w.wantOutput("policy apply $own.yml --project team --yes")
		var preview sync.WaitGroup
		defer preview.Wait()
		preview.Go(func() {
			if _, err := adminv1connect.NewCareServiceClient(w.client(), remotetest.URL).Promote(w.t.Context(),
				&adminv1.PromoteRequest{From: "staging/app", Reference: "rc", Repository: "team/app", Tag: "v1", Preview: true}); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		v := w.State().View()
		defer v.Close()
		wanted, err := v.Wanted(metav1.Examination_EXAMINATION_SIGNATURES, 1)
		if err != nil || len(wanted) != 1 {
			w.t.Fatalf("requested %v, %v", wanted, err)
		}
		signers, _ := v.ProjectSigners(wanted[0].GetProject())
		verdict, err := w.verify(w.t.Context(), "staging/app", d, signers)
		w.must(err)
		w.propose(&metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: &metav1.PutVerdict{Repository: "staging/app", Digest: d.Bytes(), Verdict: verdict, Project: "team"}}})
	})
}

func policyPages() []isolationPage {
	const tab = " /ui/projects/shop/policies"
	return []isolationPage{
		{"GET" + tab, "till-gate"},
		{"POST" + tab + "?form=none", "till-exemption"},
		{"GET" + tab + "/signer", "Public key"},
		{"POST" + tab + "/signer?form=save-signer", "Public key"},
		{"GET" + tab + "/signature-rule", "needs a signer"},
		{"POST" + tab + "/signature-rule?form=save-signature-rule", "needs a signer"},
		{"GET" + tab + "/vulnerability-rule", "Lowest severity"},
		{"POST" + tab + "/vulnerability-rule?form=save-vulnerability-rule", "Lowest severity"},
		{"GET" + tab + "/remove?kind=vulnerability-rule&name=till-gate", "does not exist"},
		{"POST" + tab + "/remove?form=remove&kind=vulnerability-rule&name=till-gate", "does not exist"},
		{"GET" + tab + "/exemption", "Duration in days"},
		{"POST" + tab + "/exemption?form=save-exemption&id=CVE-1&days=1&reason=r&repositories=elsewhere/app", "in this project"},
		{"GET" + tab + "/exemption/remove?name=till-exemption&repositories=shop/app", "count this vulnerability again"},
		{"POST" + tab + "/exemption/remove?form=remove&name=absent&repositories=shop/app", "does not exist"},
	}
}
