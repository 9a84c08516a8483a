package console

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const shopApp = repositoryName("shop/app")

func TestPullCommandsDependOnArtifactKind(t *testing.T) {
	s := newImageFixture(t)
	image := s.plain("shop/app", "a", "v1").Digest.String()
	chart := s.chart("shop/app", "1.2.0_7").Digest.String()
	s.chart("shop/app", "stable")
	model := s.artifact("shop/app", "application/x-model", nil, "model").Digest.String()

	s.copies(s.get(shopApp.ImageURL("v1")), "docker pull HOST/shop/app:v1", "podman pull HOST/shop/app:v1", "crane pull HOST/shop/app:v1 app.tar", "ctr images pull HOST/shop/app:v1", image)
	s.copies(s.get(shopApp.ImageURL(model)), "oras copy HOST/shop/app@"+model+" --to-oci-layout app:latest", model)
	s.get(shopApp.ImageURL("stable")).has("Helm chart", "web 1.2.0+7", "App version 4.5")
	file := s.blob("shop/app", "text/plain", []byte("read me"))
	file.Annotations = map[string]string{v1.AnnotationTitle: "README"}
	s.manifest("shop/app", v1.MediaTypeImageManifest, map[string]any{"config": s.blob("shop/app", "a/b", []byte("{}")), "layers": []v1.Descriptor{file}}, "file")
	others := []string{"oras pull HOST/shop/app:file", "oras copy HOST/shop/app:model --to-oci-layout app:model", "helm pull oci://HOST/shop/app@" + chart, "helm pull oci://HOST/shop/app --version 1.2.0+7"}
	others = append([]string{others[0]}, others...) // The page starts with the command for the newest tag.
	tags := s.get(shopApp.URL())
	s.copies(tags, append(others, "docker pull HOST/shop/app:v1")...)
	s.copies(s.click(tags, "podman"), append(others, "podman pull HOST/shop/app:v1")...)
	s.plain("shop/db", "a", "v2")
	s.copies(s.get("/ui/repositories/shop/db"), "podman pull HOST/shop/db:v2", "podman pull HOST/shop/db:v2")
	tags.has("Artifact application/x-model")
	s.click(s.get(shopApp.ImageURL("v1")), "Pull by digest").has("docker pull", "shop/app@"+image)
}

func TestPullCommandsForPlainHTTP(t *testing.T) {
	var got []string
	for _, kind := range []adminv1.ImageKind{adminv1.ImageKind_IMAGE_KIND_INDEX, adminv1.ImageKind_IMAGE_KIND_CHART, adminv1.ImageKind_IMAGE_KIND_OTHER} {
		for _, c := range (pullable{host: "[::1]:5000", plain: true, repository: "a/b", tag: "1.0.0", kind: kind}).commands() {
			got = append(got, c.Line)
		}
	}
	const want = `docker pull '[::1]:5000/a/b:1.0.0'
podman pull --tls-verify=false '[::1]:5000/a/b:1.0.0'
crane pull --insecure '[::1]:5000/a/b:1.0.0' b.tar
ctr images pull --plain-http '[::1]:5000/a/b:1.0.0'
helm pull --plain-http 'oci://[::1]:5000/a/b' --version 1.0.0
oras copy --from-plain-http '[::1]:5000/a/b:1.0.0' --to-oci-layout b:1.0.0`
	if got := strings.Join(got, "\n"); got != want {
		t.Errorf("got\n%s\nexpected\n%s", got, want)
	}
}

func TestBareHostnameGetsPortInPullCommands(t *testing.T) {
	for site, want := range map[url.URL]string{
		{Scheme: "https", Host: "registry"}: "registry:443", {Scheme: "http", Host: "registry"}: "registry:80",
		{Scheme: "https", Host: "registry:5000"}: "registry:5000", {Scheme: "https", Host: "r.example"}: "r.example", {Scheme: "http", Host: "localhost"}: "localhost",
	} {
		if host, plain := registryAt(site); host != want || plain != (site.Scheme == "http") {
			t.Errorf("%s: got %s, %v", &site, host, plain)
		}
	}
}

func TestImagePageShowsLayersSharingAndConfig(t *testing.T) {
	s := newImageFixture(t)
	long := strings.Repeat("长", maxStepPreview) + " end"
	image := s.image("shop/app", "amd64", long, v1.ImageConfig{
		User: "1000", Entrypoint: []string{"sh", "-c", "echo it's up"}, Env: []string{"PORT=80"},
		Labels: map[string]string{"source": "https://git.example/app", "script": "javascript:alert(1)", "plain": "http://git.example", "lure": "https://bank.example@git.example"},
	}, "v1")
	s.plain("bank/core", "b", "v7")
	s.get(shopApp.ImageURL("v1")).has("None recorded")
	s.command(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: &metav1.AddPulls{Pulls: []*metav1.PullCount{{Repository: "shop/app", Digest: packedDigest(image).Bytes(), Count: 1200}}}}})

	p := s.get(shopApp.ImageURL("v1"))
	p.has("1 ADD base-amd64 /", "长… RUN make "+long, size(2048)+" shared with other images", "Not shared", "1,200 pulls", `sh -c 'echo it'\''s up'`, "PORT=80", "javascript:alert(1)")
	p.lacks("buildkit", "None recorded")
	s.click(p, "bank/core:v7").has("RUN make b")
	for text, linked := range map[string]bool{"https://git.example/app": true, "javascript:alert(1)": false, "http://git.example": false, "https://bank.example@git.example": false} {
		if (p.linkOf(text) != "") != linked {
			t.Errorf("%s: a link: got %v", text, !linked)
		}
	}
}

func TestIndexPageShowsPlatformsAndReferrers(t *testing.T) {
	s := newImageFixture(t)
	index, _, arm := s.index("shop/app", "a", "v1")
	sbom := s.artifact("shop/app", "application/spdx+json", &arm)
	signature := s.artifact("shop/app", "application/vnd.cncf.notary.signature", &sbom)

	p := s.get(shopApp.ImageURL("v1"))
	p.has("Layers linux/amd64", "ADD base-amd64", index.Digest.String())
	p.lacks("base-arm64")
	s.click(p, "linux/arm64").has("Layers linux/arm64", "ADD base-arm64", index.Digest.String())
	s.click(p, arm.Digest.Encoded()[:12]).has("Part of v1")

	p.has("SBOM " + sbom.Digest.Encoded()[:12] + " linux/arm64")
	if _, below, _ := strings.Cut(p.body, sbom.Digest.String()); strings.Index(below, signature.Digest.String()) > strings.Index(below, "</li>") {
		t.Error("the signature of the SBOM does not hang below it")
	}
	s.click(p, "Signature "+signature.Digest.Encoded()[:12]).has("Attached to " + sbom.Digest.Encoded()[:12])
}

func TestImagePageWorksWhenStoreIsDown(t *testing.T) {
	s := newImageFixture(t)
	s.index("shop/app", "a", "v1")
	s.plain("shop/app", "b", "v2")
	s.storeDown.Store(true)
	s.get(shopApp.URL()).lists("v2", "v1")
	for _, tag := range []string{"v1", "v2"} {
		p := s.get(shopApp.ImageURL(tag))
		if p.has("docker pull", size(2048)); strings.Count(p.body, `class="note warn"`) != 1 {
			t.Errorf("%s does not say once what is missing: %s", tag, p.text())
		}
	}
}

func TestHistoryOffersRestoreOnlyForOtherDigests(t *testing.T) {
	s := newImageFixture(t)
	a, b := s.plain("shop/app", "a", "prod").Digest, s.plain("shop/app", "b", "prod").Digest
	s.plain("shop/app", "a", "prod")
	shortA, shortB := a.Encoded()[:12], b.Encoded()[:12]

	p := s.click(s.get(shopApp.URL()), "History of prod")
	p.lists(shortA, shortB, shortA)
	p.has("Current", "moved to another image · ci")
	p.lacks("no longer exists", "Restore "+shortA)
	if got, want := p.linkOf("Restore "+shortB), link("/ui/restore", "repository", "shop/app", "tag", "prod", "digest", b.String()); got != want {
		t.Errorf("got %q, expected %q", got, want)
	}

	s.command(&metav1.Command{Kind: &metav1.Command_DeleteTag{DeleteTag: &metav1.DeleteTag{Repository: "shop/app", Tag: "prod"}}})
	p = s.click(s.get(shopApp.ImageURL("prod")), "History")
	p.has("no longer exists", "deleted", "Restore "+shortA)
	p.lacks("Current", "Overview")
}

func TestNoVulnerabilitiesIsShownOnlyAfterCompleteScan(t *testing.T) {
	s := newImageFixture(t)
	_, amd, arm := s.index("shop/app", "a", "v1")
	s.get(shopApp.SecurityURL("v1")).has("Not scanned", "has not been scanned", "is not signed")
	s.scanned("shop/app", amd)
	for _, page := range []string{shopApp.URL(), shopApp.ImageURL("v1"), shopApp.SecurityURL("v1")} {
		s.get(page).lacks("No vulnerabilities")
	}
	s.get(shopApp.ImageURL("v1")).has("1 of 2 platforms scanned")
	s.scanned("shop/app", arm)
	for _, page := range []string{shopApp.URL(), shopApp.ImageURL("v1"), shopApp.SecurityURL("v1")} {
		s.get(page).has("No vulnerabilities found")
	}
}

func TestVulnerabilitiesAreMergedSearchedAndPaged(t *testing.T) {
	s := newImageFixture(t)
	_, amd, arm := s.index("shop/app", "a", "v1")
	found := func(more ...*metav1.Finding) []*metav1.Finding {
		for i := range listRows {
			more = append(more, &metav1.Finding{Id: fmt.Sprintf("CVE-1-%02d", i), Package: "zlib", Severity: metav1.Severity_SEVERITY_LOW})
		}
		return more
	}
	s.scanned("shop/app", amd, found()...)
	s.scanned("shop/app", arm, found(&metav1.Finding{
		Id: "CVE-2", Package: "OpenSSL", Fixed: "3.1", Severity: metav1.Severity_SEVERITY_CRITICAL, Title: `"><script>`, Link: "https://cve.example/2",
	})...)
	s.command(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{
		Gates: []*metav1.Gate{{Name: "clean", Repositories: []string{"shop/**"}, Severity: metav1.Severity_SEVERITY_HIGH, RefusePulls: true}},
	}}}})

	s.get(shopApp.URL()).has("1 Critical +50 more")
	p := s.get(shopApp.ImageURL("v1"))
	p.has("the policy denies pulls", "push permission")
	s.get(securityPath+"?show=violations").has("Pulls blocked", "push permission")
	p = s.click(p, "Signatures and vulnerabilities")
	p.has("51 vulnerabilities", `"><script>`, "No fix linux/amd64 linux/arm64", "3.1 linux/arm64", "Not passed", "Rebuild the image")
	if rows := p.rowNames(); len(rows) < 2 || rows[1] != "CVE-2" || p.linkOf("CVE-2") != "https://cve.example/2" {
		t.Errorf("got %q, expected the rule and then the worst finding, with its link", rows)
	}
	last := []string{"clean", "CVE-1-49", "linux/amd64", "linux/arm64"}
	s.click(p, "Next").lists(last...)
	s.get(p.url + "&page=9999").lists(last...)
	worst := []string{"clean", "CVE-2", "linux/amd64", "linux/arm64"}
	s.click(p, "High or higher").lists(worst...)
	s.get(p.url + "&q=openssl").lists(worst...)
	s.get(p.url + "&q=curl").has("No matching vulnerabilities")
}

func TestSignedIsShownOnlyAfterVerification(t *testing.T) {
	s := newImageFixture(t)
	image := s.plain("shop/app", "a", "v1")
	signature := packedDigest(s.artifact("shop/app", "application/vnd.cncf.notary.signature", &image)).Bytes()
	p := s.get(shopApp.SecurityURL("v1"))
	p.has("Signature not verified", "has no signer")
	p.lacks("Signed", "Untrusted", "is not signed")

	signer := &metav1.Signer{Name: "release", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "key"}}}
	for revision, step := range [][2]string{{"bank/**", "Signature not verified"}, {"shop/**", "have not been verified yet"}} {
		signer.Repositories = []string{step[0]}
		s.command(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{
			Revision: uint64(revision), Policy: &metav1.VerdictPolicy{Signers: []*metav1.Signer{signer}},
		}}})
		s.get(shopApp.SecurityURL("v1")).has(step[1])
	}
	id := meta.SignerID(signer)
	s.command(&metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: &metav1.PutVerdict{Repository: "shop/app", Digest: packedDigest(image).Bytes(), Verdict: &metav1.Verdict{
		Seen: [][]byte{signature}, Signers: [][]byte{id}, Policy: 2,
		Judgements: []*metav1.Judgement{{Manifest: signature, Signer: id, Format: "notation", Identity: "CN=ci", Result: metav1.SignatureResult_SIGNATURE_RESULT_VALID}},
	}}}})
	s.get(shopApp.URL()).has("Signed")
	s.get(shopApp.SecurityURL("v1")).has("Signed release", "release CN=ci Valid", "policy revision 2")
}
