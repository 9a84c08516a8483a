package chaos

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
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
)

// quill stands in for cosign 2 where that is not installed, is too slow, or would not sign: it writes the same tag.
type quill struct {
	key crypto.Signer
	// public is the file of its key. certificate is PEM, or empty.
	public, certificate string
}

func newQuill(t *testing.T) quill {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	must(t, err)
	q := quill{key: key, public: filepath.Join(t.TempDir(), "cosign.pub")}
	replaceFile(t, q.public, string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
	return q
}

// signature answers the tag, the manifest and the blobs that sign an image.
func (q quill) signature(t *testing.T, image string) (string, manifest, [][]byte) {
	payload := fmt.Appendf(nil, `{"critical":{"identity":{"docker-reference":""},"image":{"docker-manifest-digest":%q},"type":"cosign container image signature"}}`, image)
	sum := sha256.Sum256(payload)
	signature, err := q.key.Sign(rand.Reader, sum[:], crypto.SHA256)
	must(t, err)
	layer := describe("application/vnd.dev.cosign.simplesigning.v1+json", payload)
	layer.Annotations = map[string]string{"dev.cosignproject.cosign/signature": base64.StdEncoding.EncodeToString(signature)}
	if q.certificate != "" {
		layer.Annotations["dev.sigstore.cosign/certificate"] = q.certificate
	}
	body := manifest{MediaType: mediaManifest, Config: new(describe(mediaConfig, []byte("{}"))), Layers: []descriptor{layer}}
	return strings.Replace(image, ":", "-", 1) + ".sig", body, [][]byte{[]byte("{}"), payload}
}

func (q quill) sign(t *testing.T, r *registry, repo, image string) {
	tag, body, blobs := q.signature(t, image)
	newMirrored(t).put(r, repo, tag, body, blobs...)
}

// setVerdicts applies a policy.
func (n *node) setVerdicts(policy string) string {
	n.t.Helper()
	path := filepath.Join(n.t.TempDir(), "verdicts.yml")
	replaceFile(n.t, path, policy)
	return n.operate("verdict", "policy", "apply", path, "--yes")
}

// examinesAll waits until no tag waits for an examination.
func (n *node) examinesAll() {
	n.t.Helper()
	eventually(n.t, 2*time.Minute, "all to be examined", func() error {
		out, err := n.cli("verdict", "list")
		if err == nil && strings.Contains(out, "pending") {
			pause(n.t.Context(), 300*time.Millisecond)
			return errors.New(out)
		}
		return err
	})
}

// suspect is an image, and what a move onto it is told; nothing if it passes.
type suspect struct{ kind, refusal, digest string }

func (s suspect) tag() string { return "prod-" + s.kind }

// lineup is an image of each kind in stage/app of another registry, and the policy that tells them apart.
type lineup struct {
	t        *testing.T
	suspects []suspect
	policy   string
	// leaked is the file of the key that is to be revoked.
	leaked string
}

func newLineup(t *testing.T, o *outsider) *lineup {
	const repo = "stage/app"
	l, there, ca := &lineup{t: t}, o.direct(), newOperatorsCA(t)
	byQuill := func(q quill) func(string) { return func(image string) { q.sign(t, there, repo, image) } }
	signer := func(bundle bool) (public string, sign func(image string)) {
		if !*long {
			q := newQuill(t)
			return q.public, byQuill(q)
		}
		c := newCosign(t, o.behind)
		return c.public, func(image string) { must(t, c.sign(t.Context(), o.behind+"/"+repo+"@"+image, bundle)) }
	}
	certified := func(end time.Duration) func(string) {
		leaf, key := ca.sign("leaf", &x509.Certificate{
			SerialNumber: big.NewInt(2), EmailAddresses: []string{"ci@example.com"}, NotAfter: time.Now().Add(end),
			KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning},
		})
		return byQuill(quill{key: key, certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf.Raw}))})
	}
	add := func(kind, refusal string, sign func(string)) {
		s := suspect{kind: kind, refusal: refusal}
		s.digest = newMirrored(t).image(there, repo, s.tag(), kind).Digest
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
	add("wrong", "from other signers", signOther)
	add("expired", "has expired", certified(-time.Second))
	add("revoked", "was revoked (a bad commit)", signRelease)
	add("leaked", "was revoked (it has leaked)", signLeaked)
	add("borrowed", "are invalid", func(image string) { // the signature of another image, under this one's tag
		theirs, err := there.want(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/manifests/"+strings.Replace(l.suspects[1].digest, ":", "-", 1)+".sig",
			http.Header{"Accept": {mediaManifest}}, nil)
		must(t, cmp.Or(err, there.putManifest(t.Context(), repo, strings.Replace(image, ":", "-", 1)+".sig", mediaManifest, theirs.body)))
	})
	roots := filepath.Join(ca.dir, "roots.der")
	must(t, os.WriteFile(roots, ca.cert.Raw, 0o600))
	l.leaked, l.policy = leaked, fmt.Sprintf(`signers:
  - {name: release, key: [%q, %q, %q]}
  - {name: corp, certificate: {roots: %q, subject: ci@example.com}}
require:
  - {name: signed, repositories: ['team/**', 'stage/**'], tags: prod-*, signed_by: [release, corp]}
`, release, tagged, leaked, roots)
	return l
}

// moved checks which tags a way has moved: all that pass, and with back all that are not revoked.
func (l *lineup) moved(r *registry, way, repo string, back bool) {
	l.t.Helper()
	for _, s := range l.suspects {
		var got answer
		eventually(l.t, time.Minute, "an answer", func() (err error) {
			got, err = r.do(l.t.Context(), http.MethodHead, "/v2/"+repo+"/manifests/"+s.tag(), http.Header{"Accept": {mediaManifest}}, nil)
			if err == nil && got.status != http.StatusOK && got.status != http.StatusNotFound {
				return &refused{"HEAD", got}
			}
			return err
		})
		passes := s.refusal == "" || back && !strings.Contains(s.refusal, "revoked")
		if moved := got.header.Get("Docker-Content-Digest") == s.digest; moved != passes {
			l.t.Errorf("%s: the tag of the %s image has moved: %t, expected %t", way, s.kind, moved, passes)
		}
	}
}

// TestImagesMeetThePolicyOnEachWayToMoveATag, and the leader is killed before each way is taken.
func TestImagesMeetThePolicyOnEachWayToMoveATag(t *testing.T) {
	t.Parallel()
	if !*long {
		t.Log("NOT RUN with cosign: make e2e installs it")
	}
	ctx, place := t.Context(), newFormerPlace(t, false)
	o := newOutsider(t, distribution2, outsiderOptions{root: place.root})
	l := newLineup(t, o)
	d := newDeployment(t, newDirectory(t), options{quiet: true, drain: "0s", extra: openToLoopback + place.setting()})
	n, door := d.nodes[0], at(d.url())
	importAs := func(repo string) (string, error) {
		return n.cli("import", "registry", o.url(), "stage/app", "--rename", "stage/app="+repo)
	}
	for _, repo := range []string{"free/app", "team/tag", "team/manifest", "team/repo", "team/undo"} {
		_, err := importAs(repo)
		must(t, err)
	}
	if out := n.setVerdicts(l.policy); !strings.Contains(out, "applies to 36 existing tags, of which 16 would not pass\n") {
		t.Errorf("the preview: %s", out)
	}
	n.examinesAll()
	n.operate("verdict", "revoke", "**", "--image", l.suspects[6].digest, "--reason", "a bad commit")
	n.operate("verdict", "revoke", "**", "--key", l.leaked, "--reason", "it has leaked")
	n.operate("remote", "add", "old", o.url())

	// one takes a way that moves one tag, and says why not.
	one := func(repo string, move func(s suspect) error) func() {
		return func() {
			for _, s := range l.suspects {
				if repo != "team/across" {
					n.operate("promote", "free/app:"+s.tag(), repo+":dev-"+s.kind)
				}
				if err := move(s); (err == nil) != (s.refusal == "") || !strings.Contains(fmt.Sprint(err), s.refusal) {
					t.Errorf("%s: the %s image got %v, expected %q", repo, s.kind, err, s.refusal)
				}
			}
		}
	}
	put := func(repo string, reference func(suspect) string) func() {
		return one(repo, func(s suspect) error {
			body, err := o.direct().want(ctx, http.StatusOK, http.MethodGet, "/v2/stage/app/manifests/"+s.digest, http.Header{"Accept": {mediaManifest}}, nil)
			must(t, err)
			err = at(n.url()).putManifest(ctx, repo, reference(s), mediaManifest, body.body)
			if no, ok := errors.AsType[*refused](err); ok && no.status == http.StatusForbidden {
				return errors.New(string(no.body))
			}
			return err
		})
	}
	promote := func(from, repo string) func() {
		return one(repo, func(s suspect) error {
			_, err := n.cli("promote", from+"@"+s.digest, repo+":"+s.tag())
			return err
		})
	}
	// all takes a way that moves many tags. Some are refused, and it must say so.
	all := func(args ...string) {
		out, _, err := n.measured(args...)
		if t.Logf("%v: %v\n%.300s", args, err, out); !strings.Contains(fmt.Sprint(out, err), "revoked") {
			t.Errorf("%v does not say that something is revoked", args)
		}
	}
	each := func(args func(suspect) []string) func() {
		return func() {
			for _, s := range l.suspects {
				if out, _, err := n.measured(append(args(s), "--yes")...); (err != nil) != (args(s)[1] == "restore" && strings.Contains(s.refusal, "revoked")) {
					t.Errorf("%v: %v: %s", args(s), err, out)
				}
			}
		}
	}
	var run struct{ Run string }
	for _, way := range []struct {
		name, repo string
		// remove comes before the kill, for the ways back.
		remove, move func()
	}{
		{"a push by tag", "team/put", nil, put("team/put", suspect.tag)},
		{"a push by digest with ?tag=", "team/query", nil, put("team/query", func(s suspect) string { return s.digest + "?tag=dev&tag=" + s.tag() })},
		{"a promotion in its repository", "team/within", nil, promote("team/within", "team/within")},
		{"a promotion from another", "team/across", nil, promote("free/app", "team/across")},
		{"an import", "team/import", nil, func() { all("import", "registry", o.url(), "stage/app", "--rename", "stage/app=team/import") }},
		{"a mirror", "team/in/app", nil, func() {
			n.operate("mirror", "create", "team/in", "old:stage/**", "team/in/**")
			_, _ = n.cli("mirror", "run", "team/in") // it ends with an error if tags failed
			all("mirror", "status", "team/in")
		}},
		{"an adoption", "stage/app", nil, func() { // it does not wait, so a later pass takes what passes
			if out, _, _ := n.measured("import", "adopt", "old"); strings.Count(out, "it has no signature") != 1 {
				t.Errorf("only the unsigned image may be called so: %s", out)
			}
			eventually(t, time.Minute, "the adopted signatures to be examined", func() error {
				for _, s := range l.suspects {
					if out, _, _ := n.measured("verdict", "explain", "stage/app@"+s.digest); strings.Contains(out, "pending") {
						return errors.New(out)
					}
				}
				return nil
			})
			all("import", "adopt", "old")
		}},
		{
			"tag restore", "team/tag", each(func(s suspect) []string { return []string{"tag", "remove", "team/tag:" + s.tag()} }),
			each(func(s suspect) []string { return []string{"tag", "restore", "team/tag:" + s.tag()} }),
		},
		{
			"manifest restore", "team/manifest", each(func(s suspect) []string { return []string{"manifest", "remove", "team/manifest@" + s.digest} }),
			each(func(s suspect) []string { return []string{"manifest", "restore", "team/manifest@" + s.digest} }),
		},
		{"repo restore", "team/repo", func() { n.operate("repo", "remove", "team/repo", "--yes") }, func() { all("repo", "restore", "team/repo", "--yes") }},
		{"retention undo", "team/undo", func() {
			n.retain("rules: [{name: all, repositories: team/undo, tags: prod-*, delete: now}]\n")
			n.decode(&run, "retention", "apply", "--yes")
		}, func() { all("retention", "undo", run.Run, "--yes") }},
	} {
		if way.remove != nil {
			way.remove()
			if left := n.operate("verdict", "list"); slices.ContainsFunc(strings.Split(left, "\n"), func(line string) bool { return strings.HasPrefix(line, way.repo+":") }) {
				t.Fatalf("%s: tags are left: %s", way.name, left)
			}
		}
		n = d.others(d.loseLeader())[0]
		way.move()
		l.moved(door, way.name, way.repo, way.remove != nil)
	}
	d.agree()
}
