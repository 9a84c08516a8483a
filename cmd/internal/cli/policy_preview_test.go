package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

const signedPullsFile = "signers: [{name: ci, key: release.pub}]\nrequire: [{name: signed, repositories: team/**, signed_by: ci, pulls: refuse}]\n"

func TestPreviewOfAKeyRotationShowsBothDirections(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		running := w.push("team/app:main", "running")
		next := w.push("team/app:main", "next")
		w.sign("team/app", running, "release")
		w.sign("team/app", next, "other")
		w.apply(signedPullsFile)
		w.storeVerification("team/app", running)
		w.storeVerification("team/app", next)
		w.apply(strings.Replace(signedPullsFile, "release", "other", 1), "1 existing tag, of which 0 would not pass", "!OF THEM",
			"violate a policy: 1 (team/app@",
			"newly DENIED: 1 (team/app@"+running.String()+")", "newly allowed: 1 (team/app:main)", "!not compared")
		w.storeVerification("team/app", running)
		w.wantOutput("list --failing", "team/app@"+running.String())
	})
}

func TestPreviewOfAnExemptionsDeletionChangesNothing(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.do(withScanner)
		w.storeScanReport("team/app", w.push("team/app:v1", "app"), criticalVulnerability())
		w.apply("gates: [{name: sound, repositories: team/**, severity: high, pulls: refuse}]\n")
		w.as = "ann"
		w.wantOutput("exempt CVE-2024-3094 team/** --for 1d --reason r")
		w.wantOutput("unexempt CVE-2024-3094 team/** --dry-run", "would delete", "newly DENIED: 1 (team/app:v1)")
		w.wantOutput("explain team/app:v1", "sound: met")
	})
}

func TestPreviewOfARenameVerifiesWithTheSignersOfTheNewName(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		signed := w.push("old/app:main", "signed")
		w.sign("old/app", signed, "release")
		w.write("own.yml", signedPullsFile)
		w.wantOutput("policy apply $own.yml --project team --yes")
		res, err := adminv1connect.NewRenameServiceClient(w.client(), remotetest.URL).RenameRepository(w.t.Context(),
			&adminv1.RenameRepositoryRequest{Repository: "old/app", NewName: "team/app", DryRun: true})
		w.must(err)
		changes := fmt.Sprint(res.GetPreview().GetPulls())
		if res.GetPreview().GetPulls().GetCompared() == 0 || strings.Contains(changes, signed.String()) {
			w.t.Errorf("got %s", changes)
		}
	})
}

func TestUntaggedImagesAppearInListsAndInTheWarningsOfARename(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.do(withScanner)
		replaced := w.push("old/app:main", "replaced")
		w.storeScanReport("old/app", replaced, criticalVulnerability())
		w.storeScanReport("old/app", w.push("old/app:main", "next"))
		w.apply("gates: [{name: sound, repositories: team/**, severity: high}]\n")
		name := "old/app@" + replaced.String()
		w.wantOutput("pontoon signature list --unsigned", name)
		w.wantOutput("pontoon vulnerability list --id CVE-2024-3094", name)
		res, err := adminv1connect.NewRenameServiceClient(w.client(), remotetest.URL).RenameRepository(w.t.Context(),
			&adminv1.RenameRepositoryRequest{Repository: "old/app", NewName: "team/app", DryRun: true})
		w.must(err)
		if got := fmt.Sprint(res.GetPreview().GetPulls().GetSummary()); !strings.Contains(got, "violate a policy: 1 ("+name) {
			w.t.Errorf("got %s", got)
		}
	})
}

func TestPreviewShowsDenialsThatOnlyAGracePeriodDelays(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		const file = "gates: [{name: sound, repositories: team/**, severity: high, grace: 7d, pulls: refuse}]\n"
		w.do(withScanner)
		w.storeScanReport("team/app", w.push("team/app:v1", "app"), criticalVulnerability())
		w.apply(file, "once a grace period ends: 1 (team/app:v1)", "!newly DENIED")
		w.wantOutput("exempt CVE-2024-3094 team/** --for 30d --reason r")
		w.apply(file, "!grace period ends")
	})
}
