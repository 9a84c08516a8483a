package cli

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/census"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	signaturePolicyFile = `# as Ann wrote it
signers:
  - {name: release, key: release.pub}
require:
  - {name: signed, repositories: team/**, tags: prod-*, signed_by: release}
`
	vulnerabilityPolicyFile = `gates:
  - {name: sound, repositories: team/**, tags: prod-*, severity: high, ignore_unfixed: true}
`
	withScanner = `set_scanners {scanners {name: "trivy"}}`
)

func criticalVulnerability() *metav1.Finding {
	return &metav1.Finding{Id: "CVE-2024-3094", Package: "xz", Version: "5.6.0", Fixed: "5.6.2", Severity: metav1.Severity_SEVERITY_CRITICAL, Title: "back\x1b[31mdoor"}
}

func lowVulnerability() *metav1.Finding {
	return &metav1.Finding{Id: "CVE-2020-1", Package: "tar", Version: "1", Severity: metav1.Severity_SEVERITY_LOW}
}

func TestPolicyDryRunEvaluatesExistingTags(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.sign("team/app", w.push("team/app:prod-good", "good"), "release")
		w.sign("team/app", w.push("team/app:prod-wrong", "wrong"), "other")
		w.push("team/app:prod-bare", "bare")
		w.push("team/app:dev", "dev")
		w.write("policy.yml", signaturePolicyFile)
		w.wantOutput("policy apply $policy.yml --dry-run", "+ signature policy signed\n    + repositories: team/**", "team/app:prod-bare|signed|", "team/app:prod-wrong|signed|",
			"!prod-good", "applies to 3 existing tags, of which 2 would not pass\n", "with a warning", "would change revision 0")
		w.wantOutput("policy apply $policy.yml", "error: asked about + signature policy")
		w.wantOutput("policy show", "require: []")
		w.apply(strings.Replace(signaturePolicyFile, "release}", "release, pulls: refuse}", 1), "PULLS OF 2 OF THEM WOULD BE DENIED", "set as revision 1")
		w.wantOutput("list team/app", "team/app:prod-good|", "|pending|not scanned|signed pending")
	})
}

func TestPolicyShowReturnsOriginalText(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.apply(signaturePolicyFile, "revision 1")
		shown, err := w.cli("policy show")
		if w.must(err); shown != signaturePolicyFile {
			t.Errorf("got %q", shown)
		}
		w.apply(shown, "nothing to change")
		w.apply(shown+"# a remark\n", "only the text", "revision 2")
		w.write("release.pub", publicKey("other"))
		w.apply(signaturePolicyFile, "~ signer release\n    - key: content", "revision 3")
		w.apply(strings.TrimSuffix(vulnerabilityPolicyFile, "\n"), "error: ", "policy.yml:2", "may be truncated")
	})
}

func TestIneffectivePolicyCausesWarnings(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.push("team/app:v1", "a")
		w.apply(strings.Replace(vulnerabilityPolicyFile, "team/**", "team", 1), "warning: vulnerability policy sound applies to repositories that have no scanner", "all repositories below it is 'team/**'")
		w.apply(strings.NewReplacer("team/**", "taem/**", "prod-*", "prod-.*").Replace(vulnerabilityPolicyFile), "no repository matches taem/**", "prod-.* is not a regular expression")
		status := func() string {
			res, err := adminv1connect.NewStatusServiceClient(w.client(), remotetest.URL).GetStatus(w.t.Context(), &adminv1.GetStatusRequest{})
			w.must(err)
			return strings.Join(res.GetAdvice(), "\n")
		}
		for scanner, want := range map[string]string{
			`repositories: "web/**"`: "vulnerability policy sound applies to", `trouble: "refused"`: "trivy is unavailable", `database_time: 1 database_age: 1`: "last updated at 1970-01-01", ``: "",
		} {
			w.do(`set_scanners {scanners {name: "trivy" %s}}`, scanner)
			if got := status(); !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("with %s the status says %q", scanner, got)
			}
		}
	})
}

// pushAllStatuses pushes one tag for each possible policy status.
func (rig *policyRig) pushAllStatuses() map[string]meta.Digest {
	all := map[string]meta.Digest{}
	for _, name := range []string{"good", "bare", "wrong", "expired", "revoked", "holed", "new"} {
		all[name] = rig.push("team/app:prod-"+name, name)
	}
	rig.do(withScanner)
	rig.apply(signaturePolicyFile + vulnerabilityPolicyFile)
	for _, name := range []string{"good", "expired", "revoked", "holed", "new"} {
		rig.sign("team/app", all[name], "release")
	}
	rig.sign("team/app", all["wrong"], "other")
	for _, name := range []string{"good", "wrong", "revoked", "holed"} {
		rig.storeVerification("team/app", all[name])
	}
	rig.storeVerification("team/app", all["expired"], func(j *metav1.Judgement) { j.Result = metav1.SignatureResult_SIGNATURE_RESULT_EXPIRED })
	rig.wantOutput("revoke team/app:prod-revoked --reason bad~commit", "revoked image "+all["revoked"].String(), "revocation create '**' --image sha256:")
	rig.storeScanReport("team/app", all["good"], lowVulnerability())
	rig.storeScanReport("team/app", all["bare"])
	rig.storeScanReport("team/app", all["holed"], criticalVulnerability(), lowVulnerability())
	return all
}

func TestPolicyStatusListsEachTag(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.pushAllStatuses()
		w.wantOutput("list", "|by release|1 low|met\n", "|unsigned|none found|signed unmet\n", "|untrusted|not scanned|signed unmet, sound pending", "|expired|", "|revoked|",
			"|by release|1 critical, 1 low|sound unmet\n", "|pending|not scanned|signed pending, sound pending", "!.sig")
		w.wantOutput("list --unsigned", "prod-bare", "prod-wrong", "prod-revoked", "!prod-good", "!prod-holed")
		w.wantOutput("list --failing", "prod-bare", "prod-holed", "!prod-good", "!prod-new")
		w.wantOutput("list --severity HIGH", "prod-holed", "!prod-good")
		w.wantOutput("list --severity low json", `"findings":{"critical":1,"low":1}`, "prod-good", "!prod-bare")
		w.wantOutput("list --id cve-2024-3094", "prod-holed", "!prod-good")
		w.wantOutput("list --severity grave", "error: ", "expected critical")
		w.wantOutput("list team", "error: ", "'team/**'")
	})
}

func TestPolicyExplainExitCodesAndAdvice(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		all := w.pushAllStatuses()
		w.wantOutput("explain team/app:prod-good", "signatures  by release", "valid     cosign signature", "subject: CN= [2Jmallory met\n", "signature policy signed: met", "scanned: debian 12")
		w.wantOutput("explain team/app:prod-holed", "error: exit 4", "CVE-2024-3094|critical|xz|5.6.0|5.6.2|2000-01-01|back [31mdoor", "!\x1b",
			"pontoon vulnerability exemption create CVE-2024-3094 team/app --for")
		w.wantOutput("explain team/app:prod-holed --severity high", "error: exit 4", "!CVE-2020-1", "1 more are not listed")
		w.wantOutput("explain team/app@"+all["bare"].String(), "error: exit 4", "have it signed by release")
		w.wantOutput("explain team/app:prod-revoked", "error: exit 4", "was revoked (bad commit)")
		w.wantOutput("explain team/app:prod-bare --tag dev-1", "no policy rule applies", "tag dev-1 can be set to this image\n")
		w.wantOutput("explain team/app:prod-bare --tag prod-2 json", "error: exit 4", "policyviolation")
		w.wantOutput("explain team/app:prod-bare --tag prod-bare", "can still be set")
		w.wantOutput("explain team/app:prod-new --tag prod-2 --wait 10s", "error: exit 5", "by trivy: pending")
		w.wantOutput("explain registry.test:5000/team/app:v1", "error: ", "without a host")

		var late sync.WaitGroup
		defer late.Wait()
		late.Go(func() {
			time.Sleep(time.Minute)
			w.storeVerification("team/app", all["new"])
			w.storeScanReport("team/app", all["new"])
		})
		w.wantOutput("explain team/app:prod-new --tag prod-2 --wait 5m", "tag prod-2 can be set to this image\n")
	})
}

func TestExemptionScopeAndExpiry(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.pushAllStatuses()
		w.as = "ann"
		w.wantOutput("exempt CVE-2024-3094 team/app --reason r", "error: an exemption must expire")
		w.wantOutput("exempt CVE-2024-3094 team/app --for 1d", "error: --reason")
		w.wantOutput("exempt CVE-2024-3094 team/app --until 9999-01-01 --reason r", "error: ", "near future")
		w.wantOutput("exempt CVE-2024-3094 team/app:prod-good --for 9d --reason r --name Elsewhere", "in team/app@sha256:")
		w.wantOutput("unexempt Elsewhere team/app", "deleted exemption")
		w.wantOutput("exempt CVE-2024-3094 team/app --for 1d --reason r --package libssl", "as cve-2024-3094-libssl")
		w.wantOutput("exempt CVE-2024-3094 team/** --for 9d --reason r --name tar --package tar")
		w.wantOutput("explain team/app:prod-holed", "error: exit 4")
		w.wantOutput("exempt CVE-2024-3094 team/** --for 2d --reason not~run", "until 2000-01-03")
		w.wantOutput("explain team/app:prod-holed", "exempt: cve-2024-3094", "1 exempt")
		w.wantOutput("exemptions", "cve-2024-3094|team/**|CVE-2024-3094|-|2000-01-03|ann|not run")
		time.Sleep(49 * time.Hour)
		w.wantOutput("explain team/app:prod-holed", "error: exit 4")
		w.wantOutput("exempt CVE-2024-3094 team/app:prod-holed --for 1d --reason r")
		w.wantOutput("explain team/app:prod-holed", "sound: met")
		w.wantOutput("unexempt CVE-2024-3094 team/app", "deleted exemption")
		w.wantOutput("explain team/app:prod-holed", "error: exit 4")
		w.as = "root"
		w.wantOutput("exempt CVE-2024-3094 team --for 1d --reason r", "error: ", "'team/**'")
	})
}

func TestRevocationAcceptsIDsFromExplain(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		all := w.pushAllStatuses()
		out, _ := w.cli("explain team/app:prod-good")
		word := func(after string) string { _, rest, _ := strings.Cut(out, after); return rest[:64] }
		for _, what := range []string{"--key $release.pub", "--key " + word("key: "), "--signature " + word("cosign signature "), "--image " + all["good"].String()} {
			w.wantOutput("revoke team/** --reason leaked " + what)
			w.wantOutput("explain team/app:prod-good", "error: exit 4", "signatures  revoked")
			w.wantOutput("revocations", "|team/**|2000-01-01|root|leaked")
			w.wantOutput("revoke team/** --lift "+what, "deleted the revocation")
			w.wantOutput("explain team/app:prod-good", "signed: met")
		}
		w.wantOutput("revoke team/app --reason r", "error: expected an image")
		w.wantOutput("revoke team/app:prod-good --key $release.pub --reason r", "error: expected an image")
		w.wantOutput("revoke team/** --signature abc --reason r", "error: ", "64 hex digits")
	})
}

func TestPolicyCommandsEnforcePermissions(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.pushAllStatuses()
		secret := w.push("secret/app:v1", "secret")
		w.push("zebra/app:v1", "zebra")
		w.storeScanReport("secret/app", secret, criticalVulnerability())
		w.wantOutput("exempt CVE-1 secret/** --for 1d --reason r")
		w.wantOutput("exempt CVE-2 ** --for 1d --reason r")
		w.wantOutput("revoke secret/app:v1 --reason r")
		w.as = "viewer"
		w.wantOutput("list", "prod-good", "!secret")
		w.wantOutput("list --id CVE-2024-3094", "!secret")
		w.wantOutput("exemptions", "CVE-2", "!secret")
		w.wantOutput("revocations", "team/app", "!secret")
		w.wantOutput("explain secret/app:v1", "error: permission_denied")
		w.wantOutput("explain team/app@"+secret.String(), "error: not_found", "!CVE")
		var tags []string
		c, req := adminv1connect.NewVerdictServiceClient(w.client(), remotetest.URL), &adminv1.ListVerdictsRequest{PageSize: 1}
		for more := true; more; more = req.GetPageToken() != "" {
			page, err := c.ListVerdicts(w.t.Context(), req)
			if w.must(err); page.GetNextPageToken() != "" && !strings.HasPrefix(page.GetNextPageToken(), "team/") {
				t.Errorf("a token is %q", page.GetNextPageToken())
			}
			for _, line := range page.GetTags() {
				tags = append(tags, strings.TrimPrefix(line.GetTag(), "prod-"))
			}
			req.PageToken = page.GetNextPageToken()
		}
		if got := strings.Join(tags, " "); got != "bare expired good holed new revoked wrong" {
			t.Errorf("the pages have %s", got)
		}
		for _, w.as = range []string{"viewer", "dev"} {
			w.wantOutput("exempt CVE-2024-3094 team/app --for 1d --reason r", "error: permission_denied")
			w.wantOutput("revoke team/app:prod-revoked --lift", "error: permission_denied")
		}
		w.as = "ann"
		w.apply("require: []\n", "error: permission_denied")
		w.wantOutput("exempt CVE-2024-3094 ** --for 1d --reason r", "error: permission_denied")
	})
}

func TestEventsReportNewVulnerabilitiesOnce(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.do(withScanner)
		d := w.push("team/app:v1", "a")
		w.storeScanReport("team/app", d, lowVulnerability())
		w.storeScanReport("team/app", d, lowVulnerability())
		w.storeScanReport("team/app", d, lowVulnerability(), criticalVulnerability())
		var got []string
		feed := adminv1connect.NewFeedServiceClient(w.client(), remotetest.URL)
		w.must(verb.Receive(w.t.Context(), feed.WatchEvents, &adminv1.WatchEventsRequest{Actions: []string{"finding"}}, func(res *adminv1.WatchEventsResponse) error {
			for _, e := range res.GetEvents() {
				got = append(got, fmt.Sprintln(e.GetAction(), e.GetDigest() == d.String(), e.GetFindings().GetCount(), e.GetFindings().GetWorst()[0].GetId()))
			}
			return nil
		}))
		if text := strings.Join(got, ""); text != "finding.new true 1 CVE-2020-1\nfinding.new true 1 CVE-2024-3094\n" {
			t.Errorf("got %s", text)
		}
	})
}

func TestCensusMatchesPolicyStatus(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		c := &census.Census{Ledger: w}
		ctx, end := context.WithCancel(w.t.Context())
		var leader sync.WaitGroup
		leader.Go(func() { c.Lead(ctx) })
		counts := func(after time.Duration, want string) {
			t.Helper()
			if time.Sleep(after); fmt.Sprintf("%+v", c.Figures()) != want {
				t.Errorf("got %+v, expected %s", c.Figures(), want)
			}
		}
		w.push("team/app:twin", "holed")
		counts(time.Minute, "<nil>")
		w.pushAllStatuses()
		w.wantOutput("exempt CVE-2024-3094 team/** --for 1h --reason r")
		const figures = "&{Signatures:map[expired:1 pending:1 revoked:1 signed:2 unsigned:1 untrusted:1] Findings:map[critical:1 low:1] " +
			"Scanned:3 Unscannable:0 Unscanned:4 Ruled:7 Unsigned:4 Gated:%d Unwatched:0 Old:0}"
		counts(time.Minute, fmt.Sprintf(figures, 0))
		counts(2*time.Hour, fmt.Sprintf(figures, 1)) // nothing was written
		end()
		leader.Wait()
		counts(0, "<nil>")
	})
}

func TestFilteredPolicyStatusCountsUncheckedImages(t *testing.T) {
	withPolicyRig(t, func(w *policyRig) {
		w.pushAllStatuses()
		w.wantOutput("list --failing", "scan or verification is missing or outdated")
		w.wantOutput("list --id CVE-1", "scan is missing or outdated")
	})
}
