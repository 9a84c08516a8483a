package clients

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	notation "github.com/notaryproject/notation-go"
	"github.com/notaryproject/notation-go/signer"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// signingTool is one way to sign an image in harness.TeamRepo. entry is the matching signer in a policy, without its
// name.
type signingTool struct {
	name, entry string
	sign        func(image harness.Descriptor)
}

// notationTool simulates the notation CLI. It signs with notation's library, and pushes the artifact type as the config's
// media type, as releases before 1.0 also did.
func notationTool(t *testing.T, n *harness.Node, name, mediaType string) signingTool {
	const artifact = "application/vnd.cncf.notary.signature"
	ca := harness.NewCA(t)
	leaf, key := ca.Sign("leaf", &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning},
	})
	store, policy := filepath.Join(ca.Dir, "truststore/x509/ca/acme"), filepath.Join(ca.Dir, "trustpolicy.json")
	harness.Must(t, os.MkdirAll(store, 0o700))
	harness.Must(t, os.WriteFile(filepath.Join(store, "root.cer"), ca.Cert.Raw, 0o600))
	harness.ReplaceFile(t, policy, `{"version": "1.0", "trustPolicies": [{"name": "all", "registryScopes": ["*"],
		"signatureVerification": {"level": "strict"}, "trustStores": ["ca:acme"], "trustedIdentities": ["*"]}]}`)
	return signingTool{name, fmt.Sprintf("notation: {trust_policy: %q}", policy), func(image harness.Descriptor) {
		s, err := signer.NewGenericSigner(key, []*x509.Certificate{leaf, ca.Cert})
		harness.Must(t, err)
		envelope, _, err := s.Sign(t.Context(), ocispec.Descriptor{MediaType: image.MediaType, Digest: digest.Digest(image.Digest), Size: image.Size},
			notation.SignerSignOptions{SignatureMediaType: mediaType})
		harness.Must(t, err)
		harness.NewImageSet(t).Put(harness.NewClient(n.URL()), harness.TeamRepo, "", harness.Manifest{
			MediaType: harness.MediaManifest, Subject: &image, Config: new(harness.Describe(artifact, []byte("{}"))), Layers: []harness.Descriptor{harness.Describe(mediaType, envelope)},
		}, []byte("{}"), envelope)
	}}
}

// cosignTool signs with a new key and without a transparency log.
func cosignTool(t *testing.T, n *harness.Node, name, release string, flags ...string) signingTool {
	c := clienttools.Cosign{Program: clienttools.NewProgram(t, release)}
	c.Env = append(c.Env, "COSIGN_PASSWORD=chaos", "COSIGN_EXPERIMENTAL=1")
	key, public := c.GenerateKeyPair(t, name)
	return signingTool{name, fmt.Sprintf("key: %q", public), func(image harness.Descriptor) {
		_, err := c.Run(t.Context(), append([]string{"sign", "--yes", "--key", key, "--tlog-upload=false", "--allow-http-registry",
			n.Addr + "/" + harness.TeamRepo + "@" + image.Digest}, flags...)...)
		harness.Must(t, err)
	}}
}

// TestAllSignatureFormatsAreCopiedWithTheImage signs an index with each tool, and takes it through retention,
// garbage collection, a promotion, push and pull mirrors, and an import. At each destination, a tag that requires all the
// signatures must be allowed to point to it.
func TestAllSignatureFormatsAreCopiedWithTheImage(t *testing.T) {
	t.Parallel()
	b := harness.NewBucket(t)
	d := harness.NewCluster(t, b, harness.Options{NoAccessLog: true, DrainDelay: "0s", ExtraYAML: harness.LoopbackEgressConfig + strings.Replace(harness.ShortTrashConfig, "gc:\n", "gc:\n  untagged: true\n", 1)})
	far := harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true, DrainDelay: "0s", NoBalancer: true, InitialNodes: 1, MaxNodes: 1}).Nodes[0]
	n := d.Nodes[0]
	tools := []signingTool{notationTool(t, n, "jws", "application/jose+json"), notationTool(t, n, "cose", "application/cose")}
	if harness.Long {
		tools = append(tools, cosignTool(t, n, "referrer", "cosign2", "--registry-referrers-mode=oci-1-1"), // first, because it also copies the signatures from the signature tag
			cosignTool(t, n, "tagged", "cosign2"), cosignTool(t, n, "bundle", "cosign", "--use-signing-config=false"))
	} else {
		t.Log("NOT RUN with cosign: make e2e installs it")
	}
	rules, names := "signers:\n", []string{}
	for _, tool := range tools {
		rules, names = rules+fmt.Sprintf("  - {name: %s, %s}\n", tool.name, tool.entry), append(names, tool.name)
	}
	all, err := json.Marshal(names)
	harness.Must(t, err)
	policy := filepath.Join(t.TempDir(), "verdicts.yml")
	harness.ReplaceFile(t, policy, rules+fmt.Sprintf("require:\n  - {name: signed, repositories: ['**'], tags: [prod-*], signed_by_all: %s}\n", all))
	n.MustCLI("verdict", "policy", "apply", policy, "--yes")
	far.MustCLI("verdict", "policy", "apply", policy, "--yes")

	m, client := harness.NewImageSet(t), harness.NewClient(n.URL())
	image := m.Put(client, harness.TeamRepo, "dev-1", harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{m.PushImage(client, harness.TeamRepo, "amd64", "amd64")}})
	for i, tool := range tools { // each promotion directly follows a signature, so it must wait for verification
		lacking := regexp.MustCompile("(needs a|has no) signature by " + strings.Join(names[i:], " and ") + "[,.]")
		if _, err := n.CLI("promote", harness.TeamRepo+":dev-1", harness.TeamRepo+":prod-1"); !lacking.MatchString(fmt.Sprint(err)) {
			t.Fatalf("got %v, want an error that matches %q", err, lacking)
		}
		tool.sign(image)
	}
	n.MustCLI("promote", harness.TeamRepo+":dev-1", harness.TeamRepo+":prod-1")

	n.SetRetention(harness.DeleteDevTagsRules)
	n.MustCLI("retention", "apply", "--yes")
	n = d.RestartLeader()
	n.ExpectTrashExpiry(b, "--give-up-restore-before", "now", "--yes")
	n.MustCLI("promote", harness.TeamRepo+":prod-1", "release/app:prod-2")
	n.MustCLI("promote", "release/app:prod-2", "release/app:v1")
	n.MustCLI("tag", "remove", "release/app:prod-2", "--yes") // the policy would be evaluated for this tag in every step below

	// A promotion carries over the verification result. The steps below verify each signature from its bytes again.
	n.MustCLI("remote", "add", "far", far.URL())
	n.MustCLI("mirror", "create", "release/out", "release/**", "far:copy/**")
	far.WaitForOutput("v1", "tag", "list", "copy/app")
	n.MustCLI("mirror", "create", "back/in", "far:copy/**", "back/**")
	n.MustCLI("mirror", "run", "back/in")
	peerregistry.StartImportOn(n, "registry", far.Addr, "--prefix", "imported").MustComplete()
	for repo, there := range map[string]*harness.Node{"copy/app": far, "back/app": n, "imported/copy/app": n} {
		there.MustCLI("promote", repo+"@"+image.Digest, repo+":prod-3")
	}
	d.WaitConverged()
}
