package meta

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// admissionFixture is a ledger with admission rules. It writes the results that a signature verifier and a scanner would.
type admissionFixture struct {
	*testing.T
	*Solo
	store *kv.Store
	wall  int64
	// by is the actor of the next commands.
	by *metav1.Actor
	// pushed holds the known manifests by digest. signed holds the verification result of each signature manifest.
	pushed map[Digest]*metav1.PutManifest
	signed map[Digest]*metav1.Judgement
}

const (
	twoSigners = `signers {name: "ci" key {pem: "ci"}} signers {name: "qa" key {pem: "qa"}} `
	signedProd = twoSigners + `requirements {name: "r" repositories: "a/**" tags: "prod*" signers: "ci"} `
	cleanProd  = `gates {name: "g" repositories: "a/**" tags: "prod*" severity: SEVERITY_HIGH} `
	app        = "a/app"
)

func newAdmissionFixture(t *testing.T, policy string) *admissionFixture {
	c := &admissionFixture{T: t, wall: 20_000 * units.Day, pushed: map[Digest]*metav1.PutManifest{}, signed: map[Digest]*metav1.Judgement{}}
	var err error
	c.store, err = kv.OpenMemory()
	closed(t, err)
	c.Solo, err = NewSolo(c.store, func() int64 { return c.wall })
	closed(t, err)
	t.Cleanup(func() { closed(t, errors.Join(c.Close(), c.store.Close())) })
	settings := DefaultSettings()
	settings.SparseImages, settings.Trash = true, &metav1.Trash{Keep: 7 * units.Day}
	closed(t, c.Configure(t.Context(), settings))
	c.must(c.text(`set_scanners {scanners {name: "s"}}`))
	c.policy(policy)
	return c
}

func (c *admissionFixture) do(command *metav1.Command) error {
	command.Envelope = &metav1.Envelope{Actor: c.by}
	_, err := c.Propose(c.Context(), command)
	return err
}

func (c *admissionFixture) text(format string, args ...any) error {
	command := &metav1.Command{}
	closed(c.T, prototext.Unmarshal(fmt.Appendf(nil, format, args...), command))
	return c.do(command)
}

func (c *admissionFixture) must(err error) { c.Helper(); c.expect(err, "ok") }

// expect checks the kind of err, or "ok" for nil, and words of its message. A word that starts with ! must be absent.
func (c *admissionFixture) expect(err error, kind string, words ...string) {
	c.Helper()
	got := "ok"
	if err != nil {
		got = strings.ToLower(strings.TrimPrefix(KindOf(err).String(), "KIND_"))
	}
	if got != kind {
		c.Fatalf("got %s (%v), expected %s", got, err, kind)
	}
	for _, word := range words {
		if word, not := strings.CutPrefix(word, "!"); strings.Contains(err.Error(), word) == not {
			c.Errorf("%q in %q: expected %v", word, err, !not)
		}
	}
}

func (c *admissionFixture) view() *View {
	v := c.State().View()
	c.Cleanup(v.Close)
	return v
}

func (c *admissionFixture) policy(text string) {
	c.Helper()
	c.must(c.text(`set_verdict_policy {revision: %d policy {%s}}`, c.view().VerdictPolicy().GetRevision(), text))
}

// manifest builds a manifest without pushing it.
func (c *admissionFixture) manifest(mediaType, fields string, args ...any) Digest {
	body := fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,%s}`, mediaType, fmt.Sprintf(fields, args...))
	facts, err := ParseManifest("", []byte(body))
	closed(c.T, err)
	d := digestOf(body)
	c.pushed[d] = &metav1.PutManifest{
		Digest: d.Bytes(), MediaType: mediaType, Body: []byte(body), Size: int64(len(body)), Children: packAll(facts.Children),
		Subject: facts.Subject.Bytes(), ArtifactType: facts.ArtifactType, Annotations: facts.Annotations,
	}
	return d
}

func descriptorJSON(mediaType string, d Digest) string {
	return fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":1}`, mediaType, d.String())
}

const tarLayer = "application/vnd.oci.image.layer.v1.tar"

func (c *admissionFixture) imageOf(config, layer, seed, more string) Digest {
	return c.manifest(MediaTypeImage, `"config":%s,"layers":[%s]%s`, descriptorJSON(config, digestOf(seed)), descriptorJSON(layer, digestOf(seed)), more)
}

func (c *admissionFixture) build(seed string) Digest {
	return c.imageOf(imageConfigs[0], tarLayer, seed, "")
}

func (c *admissionFixture) put(repository string, d Digest, tags ...string) error {
	put := c.pushed[d]
	put.Repository, put.Tags = repository, tags
	return c.do(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: put}})
}

func (c *admissionFixture) stored(d Digest) Digest { c.Helper(); c.must(c.put(app, d)); return d }

func (c *admissionFixture) image(seed string) Digest { c.Helper(); return c.stored(c.build(seed)) }

func (c *admissionFixture) attestation(seed string) Digest {
	return c.stored(c.imageOf(imageConfigs[0], "application/vnd.in-toto+json", seed, ""))
}

func (c *admissionFixture) indexOf(children ...Digest) Digest {
	var all []string
	for _, d := range children {
		all = append(all, descriptorJSON(MediaTypeImage, d))
	}
	return c.stored(c.manifest(MediaTypeIndex, `"manifests":[%s]`, strings.Join(all, ",")))
}

func (c *admissionFixture) move(d Digest) error { return c.put(app, d, "prod") }

func sumOf(s string) []byte { sum := sha256.Sum256([]byte(s)); return sum[:] }

func (c *admissionFixture) note(signature, d Digest, key string) Digest {
	c.signed[signature] = &metav1.Judgement{
		Manifest: signature.Bytes(), Signature: sumOf(key + string(d)), Keys: [][]byte{sumOf(key)}, Result: metav1.SignatureResult_SIGNATURE_RESULT_VALID,
		Signer: SignerID(&metav1.Signer{Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: key}}}),
	}
	return signature
}

func (c *admissionFixture) bundle(d Digest, seed, more string) Digest {
	const bundle = "application/vnd.dev.sigstore.bundle.v0.3+json"
	return c.stored(c.imageOf("application/vnd.oci.empty.v1+json", bundle, seed, fmt.Sprintf(`,"artifactType":%q,"subject":%s%s`, bundle, descriptorJSON(MediaTypeImage, d), more)))
}

// sign attaches a signature as a referrer. cosign, below, uses the signature tag of cosign 2 instead.
func (c *admissionFixture) sign(d Digest, key string) Digest {
	return c.note(c.bundle(d, key, ""), d, key)
}

func (c *admissionFixture) cosign(d Digest, key string) Digest {
	signature := c.imageOf(imageConfigs[0], "application/vnd.dev.cosign.simplesigning.v1+json", key+string(d), "")
	c.must(c.put(app, signature, tagsOfSubject(d)[1]))
	return c.note(signature, d, key)
}

func (c *admissionFixture) examine(repository string, d Digest) {
	c.Helper()
	v, verdict := c.view(), &metav1.Verdict{}
	for _, s := range v.VerdictPolicy().GetSigners() {
		verdict.Signers = append(verdict.Signers, s.GetId())
	}
	there, _ := v.signatures(repository, d)
	for _, signature := range there {
		j := c.signed[signature]
		if !containsBytes(verdict.GetSigners(), j.GetSigner()) {
			j = &metav1.Judgement{Manifest: signature.Bytes(), Keys: j.GetKeys(), Result: metav1.SignatureResult_SIGNATURE_RESULT_UNTRUSTED}
		}
		verdict.Seen, verdict.Judgements = append(verdict.Seen, signature.Bytes()), append(verdict.Judgements, j)
	}
	c.must(c.do(&metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: &metav1.PutVerdict{Repository: repository, Digest: d.Bytes(), Verdict: verdict}}}))
}

// release pushes an image with a verified signature by ci.
func (c *admissionFixture) release(seed string) Digest {
	d := c.image(seed)
	c.sign(d, "ci")
	c.examine(app, d)
	return d
}

func (c *admissionFixture) revoke(kind string, id []byte, more string) error {
	return c.text(`set_revocation {revocation {what: REVOKED_%s id: %s repositories: "a/**" reason: "leaked"} %s}`, kind, quoted(id), more)
}

func quoted(b []byte) string {
	var s strings.Builder
	for _, x := range b {
		fmt.Fprintf(&s, `\x%02x`, x)
	}
	return `"` + s.String() + `"`
}

func (c *admissionFixture) remove(d Digest) {
	c.Helper()
	c.must(c.text(`delete_manifest {repository: %q digest: %s}`, app, quoted(d.Bytes())))
}

func (c *admissionFixture) promote(d Digest, to string) error {
	plan, err := Promotion{From: app, Digest: d, Repository: to, Tag: "prod"}.Plan(c.view())
	for i := 0; i < len(plan.Steps) && err == nil; i++ {
		err = c.do(&metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: plan.Steps[i]}})
	}
	return err
}

// restore restores the last former value of the tag prod.
func (c *admissionFixture) restore() error {
	v := c.view()
	steps, err := v.History().Restore(v.lastValues(v.life(app), "prod")[0], Point{}, v.Index())
	for i := 0; i < len(steps) && err == nil; i++ {
		err = c.do(&metav1.Command{Kind: &metav1.Command_RestoreContent{RestoreContent: steps[i]}})
	}
	return err
}

func vulnerability(id, severity, fixed string) *metav1.Finding {
	s, _ := ParseSeverity(severity)
	return &metav1.Finding{Id: id, Package: "xz", Version: "5.6.0", Fixed: fixed, Severity: s}
}

func vulnerabilities(n int) (all []*metav1.Finding) {
	for i := range n {
		all = append(all, vulnerability(fmt.Sprintf("CVE-%05d", i), "high", "9"))
	}
	return all
}

func (c *admissionFixture) planned(d Digest, outcome metav1.ScanOutcome, found ...*metav1.Finding) []*metav1.PutReport {
	steps, err := c.view().PlanReport(app, d, &metav1.Report{Scanner: "s", Outcome: outcome, DatabaseTime: 1}, found)
	closed(c.T, err)
	return steps
}

func (c *admissionFixture) report(steps ...*metav1.PutReport) {
	c.Helper()
	for _, step := range steps {
		c.must(c.do(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: step}}))
	}
}

func (c *admissionFixture) scan(d Digest, found ...*metav1.Finding) Digest {
	c.Helper()
	c.report(c.planned(d, metav1.ScanOutcome_SCAN_OUTCOME_DONE, found...)...)
	return d
}

func (c *admissionFixture) exempt(fields string) error {
	return c.text(`set_exemption {exemption {name: "e" reason: "not reachable" until: %d %s}}`, c.wall+units.Day, fields)
}

// ask requests the checks that a pending command waits for, as the API does, and returns all open requests of kind e.
func (c *admissionFixture) ask(command *metav1.Command, e metav1.Examination) []*metav1.Wanted {
	c.Helper()
	v := c.view()
	_, err := v.Try(command)
	c.expect(err, "pending")
	rejection, _ := errors.AsType[*Error](err)
	wanted, err := v.Unasked(rejection)
	c.must(errors.Join(err, c.do(&metav1.Command{Kind: &metav1.Command_WantExaminations{WantExaminations: &metav1.WantExaminations{Wanted: wanted}}})))
	if again, _ := c.view().Unasked(rejection); len(again) > 0 {
		c.Errorf("still to ask for: %v", again)
	}
	return c.wanted(e)
}

func (c *admissionFixture) wanted(e metav1.Examination) []*metav1.Wanted {
	all, err := c.view().Wanted(e, 10)
	c.must(err)
	return all
}

// pulls checks the outcome of a pull: quiet, warned, denied or pending.
func (c *admissionFixture) pulls(tag string, d Digest, want string) {
	c.Helper()
	p, err := c.view().JudgePull(app, tag, d, c.wall)
	c.must(err)
	got := "quiet"
	if p.Refusal != nil {
		got = strings.ToLower(strings.TrimPrefix(KindOf(p.Refusal).String(), "KIND_"))
	} else if p.Warning != "" {
		got = "warned"
	}
	if got != want {
		c.Errorf("pull of %q %s: got %s %+v, expected %s", tag, d, got, p, want)
	}
}

func (c *admissionFixture) rowsIn(ranges ...byte) (n int) {
	v := c.view()
	for _, r := range ranges {
		v.scan(prefixKey(nil, r), nil, func(_, _ []byte) bool { n++; return true })
	}
	return n
}

// gateLog returns a log with each admission command, one tag move that passes and two that are rejected.
func gateLog(t testing.TB) (log []LogEntry) {
	image := func(body, more string) string {
		return fmt.Sprintf(`put_manifest {repository: "a/b" media_type: "application/x" body: %q size: %d digest: %s %s}`,
			body, len(body), quoted(digestOf(body).Bytes()), more)
	}
	d, signature := quoted(digestOf("one").Bytes()), quoted(digestOf("signature").Bytes())
	signer := quoted(SignerID(&metav1.Signer{Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "ci"}}}))
	for i, text := range []string{
		`init_cluster {cluster_id: "c" epoch: "e1" version: 8}`,
		`open_term {term: 1 settings {grace: 3600000000000 upload_lifetime: 3600000000000 trash {keep: 3600000000000}}}`,
		`set_verdict_policy {policy {` + signedProd + cleanProd + `}}`,
		`set_scanners {scanners {name: "s"}}`,
		image("one", ""),
		image("signature", `artifact_type: "application/vnd.cncf.notary.signature" subject: `+d),
		image("one", `tags: "prod"`),
		`want_examinations {wanted {examination: EXAMINATION_SCAN repository: "a/b" digest: ` + d + `}}`,
		fmt.Sprintf(`put_verdict {repository: "a/b" digest: %s verdict {seen: %s signers: %s judgements {manifest: %[2]s signer: %[3]s result: SIGNATURE_RESULT_VALID}}}`,
			d, signature, signer),
		`put_report {repository: "a/b" digest: ` + d + ` scanner: "s" add {id: "CVE-1" severity: SEVERITY_HIGH} report {outcome: SCAN_OUTCOME_DONE}}`,
		image("one", `tags: "prod"`),
		`set_exemption {exemption {name: "e" repositories: "a/**" id: "CVE-1" reason: "r" until: 9}}`,
		image("one", `tags: "prod"`),
		`set_revocation {revocation {what: REVOKED_IMAGE repositories: "**" reason: "r" id: ` + d + `}}`,
		`delete_manifest {repository: "a/b" digest: ` + d + `}`,
	} {
		c := &metav1.Command{}
		closed(t, prototext.Unmarshal([]byte(text), c))
		log = append(log, entryOf(t, uint64(i+1), c))
	}
	return log
}
