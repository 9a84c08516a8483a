package chaos

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/notaryproject/notation-go"
	"github.com/notaryproject/notation-go/signer"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// signingTool is one way to sign an image of teamRepo. entry is its signer in a policy, without the name.
type signingTool struct {
	name, entry string
	sign        func(image descriptor)
}

// notationTool stands in for notation's program: it signs with its library, and pushes as its releases before 1.0 did too, with the
// type in the config.
func notationTool(t *testing.T, n *node, name, mediaType string) signingTool {
	const artifact = "application/vnd.cncf.notary.signature"
	ca := newOperatorsCA(t)
	leaf, key := ca.sign("leaf", &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning},
	})
	store, policy := filepath.Join(ca.dir, "truststore/x509/ca/acme"), filepath.Join(ca.dir, "trustpolicy.json")
	must(t, os.MkdirAll(store, 0o700))
	must(t, os.WriteFile(filepath.Join(store, "root.cer"), ca.cert.Raw, 0o600))
	replaceFile(t, policy, `{"version": "1.0", "trustPolicies": [{"name": "all", "registryScopes": ["*"],
		"signatureVerification": {"level": "strict"}, "trustStores": ["ca:acme"], "trustedIdentities": ["*"]}]}`)
	return signingTool{name, fmt.Sprintf("notation: {trust_policy: %q}", policy), func(image descriptor) {
		s, err := signer.NewGenericSigner(key, []*x509.Certificate{leaf, ca.cert})
		must(t, err)
		envelope, _, err := s.Sign(t.Context(), ocispec.Descriptor{MediaType: image.MediaType, Digest: digest.Digest(image.Digest), Size: image.Size},
			notation.SignerSignOptions{SignatureMediaType: mediaType})
		must(t, err)
		newMirrored(t).put(at(n.url()), teamRepo, "", manifest{
			MediaType: mediaManifest, Subject: &image, Config: new(describe(artifact, []byte("{}"))), Layers: []descriptor{describe(mediaType, envelope)},
		}, []byte("{}"), envelope)
	}}
}

// cosignTool signs with a key of its own, and without a log.
func cosignTool(t *testing.T, n *node, name, release string, flags ...string) signingTool {
	c := cosign{program: newProgram(t, release)}
	c.env = append(c.env, "COSIGN_PASSWORD=chaos", "COSIGN_EXPERIMENTAL=1")
	key, public := c.pair(t, name)
	return signingTool{name, fmt.Sprintf("key: %q", public), func(image descriptor) {
		_, err := c.run(t.Context(), append([]string{"sign", "--yes", "--key", key, "--tlog-upload=false", "--allow-http-registry",
			n.addr + "/" + teamRepo + "@" + image.Digest}, flags...)...)
		must(t, err)
	}}
}

// TestClientsSignaturesOfEachKindStayWithTheirImage signs an index with each tool. Then it goes through retention, garbage
// collection, a promotion, a mirror each way and an import. Wherever it arrives, a tag that needs all signatures moves onto it.
func TestClientsSignaturesOfEachKindStayWithTheirImage(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	d := newDeployment(t, b, options{quiet: true, drain: "0s", extra: openToLoopback + strings.Replace(briefTrash, "gc:\n", "gc:\n  untagged: true\n", 1)})
	far := newDeployment(t, newBucket(t), options{quiet: true, drain: "0s", bare: true, first: 1, slots: 1}).nodes[0]
	n := d.nodes[0]
	tools := []signingTool{notationTool(t, n, "jws", "application/jose+json"), notationTool(t, n, "cose", "application/cose")}
	if *long {
		tools = append(tools, cosignTool(t, n, "referrer", "cosign2", "--registry-referrers-mode=oci-1-1"), // first: it copies those of the tag
			cosignTool(t, n, "tagged", "cosign2"), cosignTool(t, n, "bundle", "cosign", "--use-signing-config=false"))
	} else {
		t.Log("NOT RUN with cosign: make e2e installs it")
	}
	rules, names := "signers:\n", []string{}
	for _, tool := range tools {
		rules, names = rules+fmt.Sprintf("  - {name: %s, %s}\n", tool.name, tool.entry), append(names, tool.name)
	}
	all, err := json.Marshal(names)
	must(t, err)
	policy := filepath.Join(t.TempDir(), "verdicts.yml")
	replaceFile(t, policy, rules+fmt.Sprintf("require:\n  - {name: signed, repositories: ['**'], tags: [prod-*], signed_by_all: %s}\n", all))
	n.operate("verdict", "policy", "apply", policy, "--yes")
	far.operate("verdict", "policy", "apply", policy, "--yes")

	m, door := newMirrored(t), at(n.url())
	image := m.put(door, teamRepo, "dev-1", manifest{MediaType: mediaIndex, Manifests: []descriptor{m.image(door, teamRepo, "amd64", "amd64")}})
	for i, tool := range tools { // at once after a signature, so the move must wait for its examination
		lacking := "a signature by " + strings.Join(names[i:], " and ") + ","
		if _, err := n.cli("promote", teamRepo+":dev-1", teamRepo+":prod-1"); !strings.Contains(fmt.Sprint(err), lacking) {
			t.Fatalf("got %v, want a refusal with %q", err, lacking)
		}
		tool.sign(image)
	}
	n.operate("promote", teamRepo+":dev-1", teamRepo+":prod-1")

	n.retain(noBuilds)
	n.operate("retention", "apply", "--yes")
	n = d.loseLeader()
	n.outlivesAWindow(b, "--give-up-restore-before", "now", "--yes")
	n.operate("promote", teamRepo+":prod-1", "release/app:prod-2")
	n.operate("promote", "release/app:prod-2", "release/app:v1")
	n.operate("tag", "remove", "release/app:prod-2", "--yes") // such a tag would be judged on each way below

	// A promotion takes its verdict along. From here on the bytes of each signature are read anew.
	n.operate("remote", "add", "far", far.url())
	n.operate("mirror", "create", "release/out", "release/**", "far:copy/**")
	far.prints("v1", "tag", "list", "copy/app")
	n.operate("mirror", "create", "back/in", "far:copy/**", "back/**")
	n.operate("mirror", "run", "back/in")
	n.importing("registry", far.addr, "--prefix", "imported").whole()
	for repo, there := range map[string]*node{"copy/app": far, "back/app": n, "imported/copy/app": n} {
		there.operate("promote", repo+"@"+image.Digest, repo+":prod-3")
	}
	d.agree()
}
