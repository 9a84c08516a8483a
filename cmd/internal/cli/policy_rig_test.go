package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/signature"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// policyRig is a single-node Pontoon, from its commands down to its state, in simulated time. The tests write verification
// results and scan reports themselves. The tests in chaos use real verification and scanners.
type policyRig struct {
	*meta.Solo
	t        *testing.T
	v2       http.Handler
	services http.Handler
	as, dir  string
	// keys maps an image to the name of the key that signed it.
	keys map[meta.Digest]string
}

// unusedNodeParts stands in for the parts of a node that these commands do not call.
type unusedNodeParts struct {
	admin.Membership
	admin.Collector
	admin.Backups
}

func (unusedNodeParts) Trust(context.Context) (*adminv1.GetTrustResponse, error) {
	return nil, errors.ErrUnsupported
}

func (unusedNodeParts) Status(context.Context) (*adminv1.GetStatusResponse, error) {
	return &adminv1.GetStatusResponse{}, nil
}

// Authorize authenticates every request as the user rig.as.
func (rig *policyRig) Authorize(*http.Request, ...policy.Access) (policy.Identity, error) {
	return policy.Identity{Name: rig.as, Subject: "user:" + rig.as, Method: "htpasswd"}, nil
}

func (*policyRig) Allows(policy.Identity, policy.Access) bool { return true }

func withPolicyRig(t *testing.T, test func(*policyRig)) {
	synctest.Test(t, func(t *testing.T) {
		w := &policyRig{t: t, as: "root", dir: t.TempDir(), keys: map[meta.Digest]string{}}
		w.Solo = metatest.NewSolo(t, metatest.Now)
		var err error
		w.v2, err = oci.New(oci.Config{Ledger: w, Store: mem.New(0), StoreName: "main", Access: w, Delete: true})
		w.must(err)
		services, err := admin.New(admin.Config{
			Ledger: w, Members: unusedNodeParts{}, Membership: unusedNodeParts{}, Trust: unusedNodeParts{}, Collector: unusedNodeParts{}, Backups: unusedNodeParts{}, Applied: w.State().Wait,
			Signatures: &admin.Signatures{Check: signature.Check, Examine: w.verify},
		})
		w.must(err)
		w.services = admin.Remote(services, w)
		w.do(`apply_policy {sections: "rules" end_initial: true policy {
			rules {name: "root" who: "user:root" role: "admin" repositories: "**"}
			rules {name: "ann" who: "user:ann" role: "admin" repositories: "team/**"}
			rules {name: "dev" who: "user:dev" role: "maintainer" repositories: "team/**"}
			rules {name: "viewer" who: "user:viewer" role: "viewer" repositories: "team/**"}}}`)
		w.write("release.pub", publicKey("release"))
		w.write("other.pub", publicKey("other"))
		test(w)
	})
}

func keyDER(name string) []byte {
	seed := sha256.Sum256([]byte(name))
	der, _ := x509.MarshalPKIXPublicKey(ed25519.NewKeyFromSeed(seed[:]).Public())
	return der
}

func publicKey(name string) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: keyDER(name)}))
}

func (rig *policyRig) must(err error) {
	rig.t.Helper()
	if err != nil {
		rig.t.Fatal(err)
	}
}

func (rig *policyRig) write(name, content string) {
	rig.must(os.WriteFile(filepath.Join(rig.dir, name), []byte(content), 0o600))
}

func (rig *policyRig) propose(c *metav1.Command) {
	rig.t.Helper()
	_, err := rig.Propose(rig.t.Context(), c)
	rig.must(err)
}

func (rig *policyRig) do(format string, args ...any) {
	rig.t.Helper()
	rig.propose(metatest.Command(rig.t, format, args...))
}

func (rig *policyRig) send(method, path, body string) {
	rig.t.Helper()
	r, res := httptest.NewRequestWithContext(rig.t.Context(), method, "/v2/"+path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
	if rig.v2.ServeHTTP(res, r); res.Code != http.StatusCreated {
		rig.t.Fatalf("%s %s: %d %s", method, path, res.Code, res.Body)
	}
}

// push pushes an image, whose content derives from name, to repository:tag.
func (rig *policyRig) push(reference, name string) meta.Digest {
	rig.t.Helper()
	repository, tag, _ := strings.Cut(reference, ":")
	blob := digest.FromString(name)
	rig.send(http.MethodPost, repository+"/blobs/uploads/?digest="+blob.String(), name)
	body := metatest.Image(name, name)
	rig.send(http.MethodPut, repository+"/manifests/"+tag, body)
	return metatest.Digest(digest.FromString(body))
}

// sign pushes cosign's signature tag for an image. verify treats it as a signature by the key.
func (rig *policyRig) sign(repository string, d meta.Digest, key string) {
	rig.push(repository+":"+strings.Replace(d.String(), ":", "-", 1)+".sig", key+" for "+d.String())
	rig.keys[d] = key
}

func (rig *policyRig) verify(_ context.Context, repository string, d meta.Digest, signers []*metav1.Signer) (*metav1.Verdict, error) {
	v := rig.State().View()
	defer v.Close()
	seen, err := v.Signatures(repository, d)
	key, id := sha256.Sum256(keyDER(rig.keys[d])), sha256.Sum256(seen[0].Bytes())
	j := &metav1.Judgement{
		Manifest: seen[0].Bytes(), Signature: id[:], Keys: [][]byte{key[:]}, Format: "cosign", Identity: "CN=\x1b[2Jmallory\nmet",
		Result: metav1.SignatureResult_SIGNATURE_RESULT_UNTRUSTED,
	}
	verdict := &metav1.Verdict{Seen: [][]byte{seen[0].Bytes()}, Judgements: []*metav1.Judgement{j}}
	for _, s := range signers {
		if verdict.Signers = append(verdict.Signers, meta.SignerID(s)); s.GetKey().GetPem() == publicKey(rig.keys[d]) {
			j.Signer, j.Result = meta.SignerID(s), metav1.SignatureResult_SIGNATURE_RESULT_VALID
		}
	}
	return verdict, err
}

// storeVerification stores the verification result of a signed image, after applying edits to it.
func (rig *policyRig) storeVerification(repository string, d meta.Digest, edits ...func(*metav1.Judgement)) {
	v := rig.State().View()
	defer v.Close()
	verdict, err := rig.verify(rig.t.Context(), repository, d, v.VerdictPolicy().GetSigners())
	rig.must(err)
	for _, edit := range edits {
		edit(verdict.GetJudgements()[0])
	}
	rig.propose(&metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: &metav1.PutVerdict{Repository: repository, Digest: d.Bytes(), Verdict: verdict}}})
}

// storeScanReport stores a report from the scanner trivy.
func (rig *policyRig) storeScanReport(repository string, d meta.Digest, found ...*metav1.Finding) {
	v := rig.State().View()
	defer v.Close()
	steps, err := v.PlanReport(repository, d, &metav1.Report{Scanner: "trivy", Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE, Covered: []string{"debian 12"}}, found)
	rig.must(err)
	for _, step := range steps {
		rig.propose(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: step}})
	}
}

func (rig *policyRig) client() *http.Client {
	return &http.Client{Transport: remotetest.Transport(rig.services)}
}

// cli runs `pontoon verdict` with the arguments in line. A final "json" selects JSON output, ~ is a space in an argument, and
// $ is the directory of the test's files.
func (rig *policyRig) cli(line string) (string, error) {
	line, asJSON := strings.CutSuffix(line, " json")
	var out bytes.Buffer
	a := newTestApp(&out)
	a.printer = compactPrinter{a.printer, "|", time.DateOnly}
	useConnection(a, connection{http: rig.client(), url: remotetest.URL})
	args := strings.Fields("verdict " + line)
	if whole, ok := strings.CutPrefix(line, "pontoon "); ok {
		args = strings.Fields(whole)
	}
	for i := range args {
		args[i] = strings.NewReplacer("~", " ", "$", rig.dir+"/").Replace(args[i])
	}
	if asJSON {
		args = append(args, "--output=json")
	}
	err := a.execute(rig.t.Context(), args)
	if usage, ok := errors.AsType[*usageError](err); ok {
		err = errors.New(usage.reason)
	} else if err != nil && isSilent(err) {
		err = fmt.Errorf("exit %d", exitCode(err))
	}
	if asJSON {
		return strings.Join(strings.Fields(out.String()), ""), err
	}
	return out.String(), err
}

// wantOutput runs a command and checks that its output and error contain each text, and lack each text that starts with "!".
// The command may fail only if the first text starts with "error: ".
func (rig *policyRig) wantOutput(line string, texts ...string) {
	rig.t.Helper()
	out, err := rig.cli(line)
	if err != nil {
		out += "error: " + err.Error()
	}
	if err != nil && !strings.HasPrefix(cmp.Or(texts...), "error: ") {
		rig.t.Fatalf("%s: %s", line, out)
	}
	for _, text := range texts {
		if bare, absent := strings.CutPrefix(text, "!"); strings.Contains(out, bare) == absent {
			rig.t.Errorf("%s: expected %q in:\n%s", line, text, out)
		}
	}
}

func (rig *policyRig) apply(file string, texts ...string) {
	rig.t.Helper()
	rig.write("policy.yml", file)
	rig.wantOutput("policy apply $policy.yml --yes", texts...)
}
