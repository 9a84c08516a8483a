package console

import (
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	shopPolicies = projectsPath + "shop/policies"
	pastedKey    = "-----BEGIN PUBLIC KEY-----\r\nkey\r\n-----END PUBLIC KEY-----"
)

// anySigner accepts every signer. The console's tests cannot import the package that validates keys.
func anySigner() *admin.Signatures {
	return &admin.Signatures{Check: func(*metav1.Signer) error { return nil }}
}

func seedPolicies(d *actionFixture, project, text string) {
	tab := projectsPath + project + "/policies/"
	for _, f := range []func() form{
		func() form { return d.get(tab+"signer").form("save-signer", "name", "key", "key", text) },
		func() form {
			return d.get(tab+"signer?type=keyless").form("save-signer", "name", "ci", "issuer", text, "subject", text, "trusted_root", text)
		},
		func() form {
			return d.get(tab+"signature-rule").form("save-signature-rule", "name", "signed", "tags", "unused", "signers", "ci")
		},
		func() form {
			return d.get(tab+"vulnerability-rule").form("save-vulnerability-rule", "name", "sound", "tags", "unused")
		},
		func() form { return d.get(tab+"exemption").form("save-exemption", "id", "CVE-1", "reason", text) },
	} {
		d.submit(f()).wantStatus(http.StatusOK).isText()
	}
}

func (d *actionFixture) shopPolicy() (p *metav1.VerdictPolicy) {
	d.must(d.ledger.View(d.t.Context(), meta.Read{}, func(v *meta.View) (err error) {
		p, err = v.ProjectPolicy("shop")
		return err
	}))
	return p
}

func TestProjectAdminManagesSignersAndRules(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "one", "v1", "v2", "dev")
	d.get(shopPolicies).has("No signers", "No registry-wide policy applies")
	d.get(shopPolicies + "/signature-rule").has("needs a signer")

	signer := d.get(shopPolicies + "/signer")
	p := d.submit(signer.form("save-signer", "name", "release", "key", "-----BEGIN PRIVATE KEY-----\nhunter2")).wantStatus(http.StatusBadRequest)
	p.has("This is a private key")
	p.lacksWithStatus(http.StatusBadRequest, "hunter2")
	d.submit(signer.form("save-signer", "name", "release", "key", pastedKey)).has("release was saved", "1 public key")
	d.submit(signer.form("save-signer", "name", "release", "key", "other")).wantStatus(http.StatusBadRequest).has("used twice")
	if got := d.shopPolicy().GetSigners()[0].GetKey().GetPem(); got != "-----BEGIN PUBLIC KEY-----\nkey\n-----END PUBLIC KEY-----\n" {
		t.Errorf("stored %q", got)
	}

	rule := d.get(shopPolicies + "/signature-rule")
	d.submit(rule.form("save-signature-rule-preview", "name", "signed", "tags", "v*", "deny_pulls", "on")).
		has("Existing tags that match: 2. Tags that would be in violation: 2.", "could no longer be pulled", "can still pull",
			"newly DENIED: 2", "shop/app:v2")
	if len(d.shopPolicy().GetRequirements()) > 0 {
		t.Error("the preview has saved the rule")
	}
	d.submit(rule.form("save-signature-rule", "name", "signed", "repositories", "bank/**")).wantStatus(http.StatusBadRequest).has("not within the project")
	d.submit(rule.form("save-signature-rule", "name", "signed", "tags", "v*")).has("A signature by release")

	// A change of another entry does not conflict with an open form, but a change of the same entry does.
	edit := d.get(shopPolicies + "/signature-rule?name=signed")
	d.submit(d.get(shopPolicies+"/vulnerability-rule").form("save-vulnerability-rule", "name", "sound", "grace", "7", "deny_unscanned", "on")).
		has("have no scanner", "severity High or higher", "Grace period: 7 days", "Deny images that are not scanned")
	d.submit(edit.form("save-signature-rule", "tags", "prod-*")).has("Tags prod-*", "sound")
	d.submit(edit.form("save-signature-rule", "tags", "x")).wantStatus(http.StatusConflict)

	d.get(shopPolicies + "/remove?kind=signer&name=release").has("These policies require the signer: signed")
	for _, entry := range []string{"signature-rule&name=signed", "signer&name=release", "vulnerability-rule&name=sound"} {
		d.submit(d.get(shopPolicies + "/remove?kind=" + entry).form("remove")).has("was removed")
	}
	d.get(shopPolicies).has("No signers", "No signature policies", "No vulnerability policies")
}

func TestPoliciesTabShowsExemptionsAndRegistryWideRules(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "one", "v1")
	exempt := d.get(shopPolicies+"/exemption").form("save-exemption", "id", "CVE-2024-3094", "reason", "xz is not run")
	d.submit(exempt).has("CVE-2024-3094 was saved", "xz is not run")
	d.command(&metav1.Command{Kind: &metav1.Command_SetExemption{SetExemption: &metav1.SetExemption{Exemption: &metav1.Exemption{
		Name: "all", Id: "CVE-2020-1", Repositories: "**", Reason: "everywhere", Until: time.Now().Add(time.Hour).UnixNano(),
	}}}})
	d.command(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{Gates: []*metav1.Gate{
		{Name: "baseline", Repositories: []string{"shop/**", "bank/**"}, Severity: metav1.Severity_SEVERITY_CRITICAL, DenyProjectExemptions: true},
	}}}}})
	p := d.get(shopPolicies)
	p.has("Ignored by baseline", "Exemptions by project admins do not apply", "everywhere")
	p.lacks("bank")
	d.submit(exempt).wantStatus(http.StatusForbidden).has("ask a registry-wide admin")
	d.submit(d.get(shopPolicies + "/exemption/remove?name=cve-2024-3094&repositories=shop/**").form("remove")).lacks("xz is not run")

	d.grant("user:ben", "auditor", "shop/**")
	d.logIn("ben")
	p = d.get(shopPolicies)
	p.has("baseline")
	p.offersNo("new-signer")
	d.submit(d.get(shopPolicies+"/signer").form("save-signer", "name", "mine", "key", pastedKey)).wantStatus(http.StatusForbidden)
}

func TestAChangeThatStopsPullsNeedsAReview(t *testing.T) {
	d := newActionFixture(t)
	d.scanned("shop/app", d.plain("shop/app", "one", "v1"), &metav1.Finding{Id: "CVE-1", Package: "org:log", Severity: metav1.Severity_SEVERITY_HIGH})
	review := func(f form) testPage {
		t.Helper()
		p := d.submit(f).wantStatus(http.StatusUnprocessableEntity)
		p.has("newly DENIED: 1")
		return p
	}
	const save = "save-vulnerability-rule"
	p := review(d.get(shopPolicies+"/vulnerability-rule").form(save, "name", "g", "tags", "v1", "deny_pulls", "on"))
	p = review(p.form(save, "tags", "v*"))
	if len(d.shopPolicy().GetGates()) > 0 {
		t.Fatal("the rule was saved without a review")
	}
	d.submit(p.form(save)).has("g was saved")

	d.submit(d.get(shopPolicies+"/exemption").form("save-exemption", "id", "CVE-1", "reason", "x")).has("was saved")
	p = review(d.get(shopPolicies + "/exemption/remove?name=cve-1&repositories=shop/**").form("remove"))
	d.submit(p.form("remove")).has("was removed")
}

func TestAnExemptionWarnsOfAPackageThatNoReportHas(t *testing.T) {
	d := newActionFixture(t)
	d.scanned("shop/app", d.plain("shop/app", "one", "v1"), &metav1.Finding{Id: "CVE-1", Package: "org:log"})
	p := d.get(shopPolicies + "/exemption")
	d.submit(p.form("save-exemption", "id", "CVE-1", "reason", "x", "package", "log")).has("other packages: org:log")
	d.submit(p.form("save-exemption", "id", "CVE-1", "reason", "x", "package", "org:log")).lacks("other packages")
}
