package clients

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// waitForVerification waits until no tag has a pending verification.
func waitForVerification(n *harness.Node) {
	n.T.Helper()
	harness.Eventually(n.T, 2*time.Minute, "all images to be verified", func() error {
		out, err := n.CLI("verdict", "list")
		if err == nil && strings.Contains(out, "pending") {
			harness.Sleep(n.T.Context(), 300*time.Millisecond)
			return errors.New(out)
		}
		return err
	})
}

// policyImage is an image and the error for moving a tag to it, which is empty if the policy allows that.
type policyImage struct{ kind, refusal, digest string }

func (s policyImage) tag() string { return "prod-" + s.kind }

// policyImages holds an image of each kind in stage/app of another registry, and the policy that distinguishes them.
type policyImages struct {
	t        *testing.T
	suspects []policyImage
	policy   string
	// leaked is the path of the key that will be revoked.
	leaked string
}

func newPolicyImages(t *testing.T, o *peerregistry.Registry) *policyImages {
	const repo = "stage/app"
	l, there, ca := &policyImages{t: t}, o.DirectClient(), harness.NewCA(t)
	byQuill := func(q harness.Signer) func(string) { return func(image string) { q.Sign(t, there, repo, image) } }
	signer := func(bundle bool) (public string, sign func(image string)) {
		if !harness.Long {
			q := harness.NewSigner(t)
			return q.PublicKeyFile, byQuill(q)
		}
		c := clienttools.NewCosign(t, o.DirectAddr)
		return c.PublicKeyFile, func(image string) { harness.Must(t, c.Sign(t.Context(), o.DirectAddr+"/"+repo+"@"+image, bundle)) }
	}
	certified := func(end time.Duration) func(string) {
		leaf, key := ca.Sign("leaf", &x509.Certificate{
			SerialNumber: big.NewInt(2), EmailAddresses: []string{"ci@example.com"}, NotAfter: time.Now().Add(end),
			KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning},
		})
		return byQuill(harness.Signer{Key: key, Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf.Raw}))})
	}
	add := func(kind, refusal string, sign func(string)) {
		s := policyImage{kind: kind, refusal: refusal}
		s.digest = harness.NewImageSet(t).PushImage(there, repo, s.tag(), kind).Digest
		sign(s.digest)
		l.suspects = append(l.suspects, s)
	}
	release, signRelease := signer(true)
	tagged, signTagged := signer(false)
	leaked, signLeaked := signer(false)
	_, signOther := signer(true)
	add("signed", "", signRelease)
	add("tagged", "", signTagged)
	add("certified", "", certified(time.Hour))
	add("unsigned", "it has no signature", func(string) {})
	add("wrong", "signatures are invalid or from", signOther) // The advice for a promotion shortens the reason.
	add("expired", "has expired", certified(-time.Second))
	add("revoked", "was revoked (a bad commit)", signRelease)
	add("leaked", "was revoked (it has leaked)", signLeaked)
	add("borrowed", "are invalid", func(image string) { // another image's signature, under this image's signature tag
		theirs, err := there.Expect(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/manifests/"+strings.Replace(l.suspects[1].digest, ":", "-", 1)+".sig",
			http.Header{"Accept": {harness.MediaManifest}}, nil)
		harness.Must(t, cmp.Or(err, there.PutManifest(t.Context(), repo, strings.Replace(image, ":", "-", 1)+".sig", harness.MediaManifest, theirs.Body)))
	})
	roots := filepath.Join(ca.Dir, "roots.der")
	harness.Must(t, os.WriteFile(roots, ca.Cert.Raw, 0o600))
	l.leaked, l.policy = leaked, fmt.Sprintf(`signers:
  - {name: release, key: [%q, %q, %q]}
  - {name: corp, certificate: {roots: %q, subject: ci@example.com}}
require:
  - {name: signed, repositories: ['team/**', 'stage/**'], tags: prod-*, signed_by: [release, corp]}
`, release, tagged, leaked, roots)
	return l
}

// moved checks which tags an operation has moved. These must be the tags of all images that pass the policy or, for a
// restore (back), of all images that are not revoked.
func (l *policyImages) moved(r *harness.Client, way, repo string, back bool) {
	l.t.Helper()
	for _, s := range l.suspects {
		var got harness.Response
		harness.Eventually(l.t, time.Minute, "an answer", func() (err error) {
			got, err = r.Do(l.t.Context(), http.MethodHead, "/v2/"+repo+"/manifests/"+s.tag(), http.Header{"Accept": {harness.MediaManifest}}, nil)
			if err == nil && got.Status != http.StatusOK && got.Status != http.StatusNotFound {
				return &harness.StatusError{Request: "HEAD", Response: got}
			}
			return err
		})
		passes := s.refusal == "" || back && !strings.Contains(s.refusal, "revoked")
		if moved := got.Header.Get("Docker-Content-Digest") == s.digest; moved != passes {
			l.t.Errorf("%s: the tag of the %s image has moved: %t, expected %t", way, s.kind, moved, passes)
		}
	}
}

// TestSignaturePolicyAppliesToEveryTagUpdate verifies that every operation that can move a tag enforces the signature
// policy. The leader is killed before each operation.
func TestSignaturePolicyAppliesToEveryTagUpdate(t *testing.T) {
	t.Parallel()
	if !harness.Long {
		t.Log("NOT RUN with cosign: make e2e installs it")
	}
	ctx, place := t.Context(), peerregistry.NewOldStore(t, false)
	o := peerregistry.Start(t, peerregistry.Distribution2, peerregistry.Options{Root: place.Root})
	l := newPolicyImages(t, o)
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{NoAccessLog: true, DrainDelay: "0s", ExtraYAML: harness.LoopbackEgressConfig + place.Config()})
	n, client := d.Nodes[0], harness.NewClient(d.URL())
	importAs := func(repo string) (string, error) {
		return n.CLI("import", "registry", o.URL(), "stage/app", "--rename", "stage/app="+repo)
	}
	for _, repo := range []string{"free/app", "team/tag", "team/manifest", "team/repo", "team/undo"} {
		_, err := importAs(repo)
		harness.Must(t, err)
	}
	if out := n.ApplyPolicy(l.policy); !strings.Contains(out, "applies to 36 existing tags, of which 16 would not pass\n") {
		t.Errorf("unexpected policy preview: %s", out)
	}
	waitForVerification(n)
	n.MustCLI("verdict", "revoke", "**", "--image", l.suspects[6].digest, "--reason", "a bad commit")
	n.MustCLI("verdict", "revoke", "**", "--key", l.leaked, "--reason", "it has leaked")
	n.MustCLI("remote", "add", "old", o.URL())

	// one tests an operation that moves a single tag and reports why it is denied.
	one := func(repo string, move func(s policyImage) error) func() {
		return func() {
			for _, s := range l.suspects {
				if repo != "team/across" {
					n.MustCLI("promote", "free/app:"+s.tag(), repo+":dev-"+s.kind)
				}
				if err := move(s); (err == nil) != (s.refusal == "") || !strings.Contains(fmt.Sprint(err), s.refusal) {
					t.Errorf("%s: the %s image got %v, expected %q", repo, s.kind, err, s.refusal)
				}
			}
		}
	}
	put := func(repo string, reference func(policyImage) string) func() {
		return one(repo, func(s policyImage) error {
			body, err := o.DirectClient().Expect(ctx, http.StatusOK, http.MethodGet, "/v2/stage/app/manifests/"+s.digest, http.Header{"Accept": {harness.MediaManifest}}, nil)
			harness.Must(t, err)
			err = harness.NewClient(n.URL()).PutManifest(ctx, repo, reference(s), harness.MediaManifest, body.Body)
			if no, ok := errors.AsType[*harness.StatusError](err); ok && no.Status == http.StatusForbidden {
				return errors.New(string(no.Body))
			}
			return err
		})
	}
	promote := func(from, repo string) func() {
		return one(repo, func(s policyImage) error {
			_, err := n.CLI("promote", from+"@"+s.digest, repo+":"+s.tag())
			return err
		})
	}
	// all tests an operation that moves many tags, which must report the denied ones.
	all := func(args ...string) {
		out, _, err := n.MeasureCLI(args...)
		if t.Logf("%v: %v\n%.300s", args, err, out); !strings.Contains(fmt.Sprint(out, err), "revoked") {
			t.Errorf("%v does not report a revocation", args)
		}
	}
	each := func(args func(policyImage) []string) func() {
		return func() {
			for _, s := range l.suspects {
				if out, _, err := n.MeasureCLI(append(args(s), "--yes")...); (err != nil) != (args(s)[1] == "restore" && strings.Contains(s.refusal, "revoked")) {
					t.Errorf("%v: %v: %s", args(s), err, out)
				}
			}
		}
	}
	var run struct{ Run string }
	for _, way := range []struct {
		name, repo string
		// remove prepares a restore operation, before the leader is killed.
		remove, move func()
	}{
		{"a push by tag", "team/put", nil, put("team/put", policyImage.tag)},
		{"a push by digest with ?tag=", "team/query", nil, put("team/query", func(s policyImage) string { return s.digest + "?tag=dev&tag=" + s.tag() })},
		{"a promotion in its repository", "team/within", nil, promote("team/within", "team/within")},
		{"a promotion from another", "team/across", nil, promote("free/app", "team/across")},
		{"an import", "team/import", nil, func() { all("import", "registry", o.URL(), "stage/app", "--rename", "stage/app=team/import") }},
		{"a mirror", "team/in/app", nil, func() {
			n.MustCLI("mirror", "create", "team/in", "old:stage/**", "team/in/**")
			_, _ = n.CLI("mirror", "run", "team/in") // it fails if any tag failed
			all("mirror", "status", "team/in")
		}},
		{"an adoption", "stage/app", nil, func() { // it does not wait for verification, so a second pass imports the allowed tags
			if out, _, _ := n.MeasureCLI("import", "adopt", "old"); strings.Count(out, "it has no signature") != 1 {
				t.Errorf("want exactly one image reported as unsigned: %s", out)
			}
			harness.Eventually(t, time.Minute, "the imported signatures to be verified", func() error {
				for _, s := range l.suspects {
					if out, _, _ := n.MeasureCLI("verdict", "explain", "stage/app@"+s.digest); strings.Contains(out, "pending") {
						return errors.New(out)
					}
				}
				return nil
			})
			all("import", "adopt", "old")
		}},
		{
			"tag restore", "team/tag", each(func(s policyImage) []string { return []string{"tag", "remove", "team/tag:" + s.tag()} }),
			each(func(s policyImage) []string { return []string{"tag", "restore", "team/tag:" + s.tag()} }),
		},
		{
			"manifest restore", "team/manifest", each(func(s policyImage) []string { return []string{"manifest", "remove", "team/manifest@" + s.digest} }),
			each(func(s policyImage) []string { return []string{"manifest", "restore", "team/manifest@" + s.digest} }),
		},
		{"repo restore", "team/repo", func() { n.MustCLI("repo", "remove", "team/repo", "--yes") }, func() { all("repo", "restore", "team/repo", "--yes") }},
		{"retention undo", "team/undo", func() {
			n.SetRetention("rules: [{name: all, repositories: team/undo, tags: prod-*, delete: now}]\n")
			n.DecodeCLI(&run, "retention", "apply", "--yes")
		}, func() { all("retention", "undo", run.Run, "--yes") }},
	} {
		if way.remove != nil {
			way.remove()
			if left := n.MustCLI("verdict", "list"); slices.ContainsFunc(strings.Split(left, "\n"), func(line string) bool { return strings.HasPrefix(line, way.repo+":") }) {
				t.Fatalf("%s: tags are left: %s", way.name, left)
			}
		}
		n = d.Others(d.RestartLeader())[0]
		way.move()
		l.moved(client, way.name, way.repo, way.remove != nil)
	}
	d.WaitConverged()
}
