package signature

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const app = "team/app"

// fixture is a registry with an image.
type fixture struct {
	*st.Registry
	t     *testing.T
	image ocispec.Descriptor
}

func newFixture(t *testing.T) *fixture {
	w := &fixture{Registry: st.NewRegistry(t), t: t}
	w.image = w.Put(app, "v1", file(t, "image.manifest"))
	return w
}

func file(t testing.TB, name string) []byte {
	t.Helper()
	body, err := os.ReadFile("testdata/" + name)
	st.Must(t, err)
	return body
}

func (w *fixture) verify(signers ...*Signer) (*metav1.Verdict, error) {
	var found *Found
	st.Must(w.t, w.View(w.t.Context(), meta.Read{}, func(v *meta.View) (err error) {
		found, err = Find(v, app, st.Packed(w.image.Digest))
		return err
	}))
	return Reader{w, w.Open}.Judge(w.t.Context(), found, signers)
}

// expectResults formats the results as "RESULT format signer identity: reason" and checks that each starts with the wanted
// text. Text after a "…" may appear anywhere later. It returns the first result.
func (w *fixture) expectResults(signers []*metav1.Signer, want ...string) *metav1.Judgement {
	w.t.Helper()
	var prepared []*Signer
	names := map[string]string{}
	for _, s := range signers {
		st.Must(w.t, Check(s))
		prepared, names[string(meta.SignerID(s))] = append(prepared, NewSigner(s)), s.GetName()
	}
	verdict, err := w.verify(prepared...)
	st.Must(w.t, err)
	var got []string
	for _, j := range verdict.GetJudgements() {
		got = append(got, strings.Join(strings.Fields(fmt.Sprintln(
			strings.TrimPrefix(j.GetResult().String(), "SIGNATURE_RESULT_"), j.GetFormat(), names[string(j.GetSigner())], j.GetIdentity())), " ")+": "+j.GetReason())
	}
	if !slices.EqualFunc(got, want, func(got, want string) bool {
		begin, rest, _ := strings.Cut(want, "…")
		return strings.HasPrefix(got, begin) && strings.Contains(got, rest)
	}) {
		w.t.Fatalf("got\n\t%s\nwant\n\t%s", strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
	if len(got) == 0 {
		return nil
	}
	return verdict.GetJudgements()[0]
}

func signerList(s ...*metav1.Signer) []*metav1.Signer { return s }

func byKey(name, pem string) *metav1.Signer {
	return &metav1.Signer{Name: name, Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: pem}}}
}

func byCertificate(roots, subject, pattern string) *metav1.Signer {
	return &metav1.Signer{Name: "ca", Kind: &metav1.Signer_Certificate{Certificate: &metav1.CertificateSigner{Roots: roots, Subject: subject, SubjectPattern: pattern}}}
}

// replay pushes what cosign pushed (testdata/make.sh), for w.image.
func (w *fixture) replay(name string) {
	w.Blob(app, file(w.t, name+".layer"))
	tag := ""
	if strings.HasPrefix(name, "tag") {
		tag = st.TagOf(w.image)
	}
	signed := digest.FromBytes(file(w.t, "image.manifest"))
	w.Put(app, tag, bytes.ReplaceAll(file(w.t, name+".manifest"), []byte(signed), []byte(w.image.Digest)))
}

func TestCosignSignatureIsValidOnlyForItsSignerAndImage(t *testing.T) {
	key := func(name string) *metav1.Signer { return byKey(name, string(file(t, name+".pub"))) }
	root := string(file(t, "root.pem"))
	for _, c := range []struct {
		name    string
		signers []*metav1.Signer
		want    []string
	}{
		{"tag-two", signerList(key("first"), key("second")), []string{"VALID cosign first:", "VALID cosign second:"}},
		{"tag-two", signerList(key("second")), []string{"VALID cosign second:", "UNTRUSTED cosign: is of no signer"}},
		{"tag-two", signerList(byKey("either", string(file(t, "rsa.pub"))+string(file(t, "first.pub")))), []string{"VALID cosign either:", "UNTRUSTED"}},
		{"experimental", signerList(key("first")), []string{"VALID cosign first:"}},
		{"tag-by-3", signerList(key("first")), []string{"VALID cosign first:"}},
		{"bundle", signerList(key("first"), key("second")), []string{"VALID bundle first:"}},
		{"tag-rsa", signerList(key("rsa")), []string{"VALID cosign rsa:"}},
		{"bundle-rsa", signerList(key("rsa")), []string{"VALID bundle rsa:"}},
		{"tag-ed25519", signerList(key("ed25519")), []string{"VALID cosign ed25519:"}},
		{"bundle-ed25519", signerList(key("ed25519")), []string{"VALID bundle ed25519:"}},
		{"tag-p384", signerList(key("p384")), []string{"VALID cosign p384:"}},
		{"bundle-p384", signerList(key("p384")), []string{"VALID bundle p384:"}},
		{"tag-certificate", signerList(byCertificate(root, "builds@example.com", "")), []string{"VALID cosign ca builds@example.com:"}},
		{"bundle-certificate", signerList(byCertificate(root+string(file(t, "middle.pem")), "", `.*@example\.com`)), []string{"VALID bundle ca builds@example.com:"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newFixture(t)
			w.expectResults(c.signers)
			w.replay(c.name)
			w.expectResults(c.signers, c.want...)
			w.expectResults(signerList(st.NewKey(t).Signer("stranger"), st.NewAuthority(t).Signer("other")), slices.Repeat([]string{"UNTRUSTED"}, len(c.want))...)

			w.image = w.Image(app, "other")
			w.replay(c.name)
			w.expectResults(c.signers, slices.Repeat([]string{"INVALID…is of another image"}, len(c.want))...)
		})
	}
}

func TestAttestationIsNotASignature(t *testing.T) {
	w := newFixture(t)
	w.Attach(app, w.image, st.Bundle, st.Layer{MediaType: st.Bundle, Body: file(t, "attestation.layer")})
	w.expectResults(signerList(byKey("first", string(file(t, "first.pub")))), "INVALID bundle: is an attestation of https://example.com/tested")
}

func TestCertificateSubjectAndValidityAreChecked(t *testing.T) {
	ca, key, now := st.NewAuthority(t), st.NewKey(t), time.Now().Truncate(time.Second)
	hour := func(n time.Duration) time.Time { return now.Add(n * time.Hour) }
	current, roots := ca.Certify(key, hour(-1), hour(1)), st.PEM(ca.Certificate)
	server := func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }
	for _, c := range []struct {
		key    st.Key
		leaf   *x509.Certificate
		signer *metav1.Signer
		want   string
		until  int64
	}{
		{key, current, ca.Signer("ca"), "VALID cosign ca builds@example.com:", hour(1).UnixNano()},
		{key, current, byCertificate(roots, "CN=builds,O=Acme,ST=WA,C=US", ""), "VALID cosign ca CN=builds", hour(1).UnixNano()},
		{key, ca.Certify(key, hour(-1), ca.Certificate.NotAfter), ca.Signer("ca"), "VALID", 0},
		{key, ca.Certify(key, hour(-2), hour(-1)), ca.Signer("ca"), "EXPIRED cosign ca…ended at " + hour(-1).UTC().Format(time.RFC3339), 0},
		{key, ca.Certify(key, hour(1), hour(2)), ca.Signer("ca"), "UNTRUSTED…begins only at", hour(1).UnixNano()},
		{key, ca.Certify(key, hour(-2), hour(-1)), byCertificate(roots, "ann@example.com", ""), `UNTRUSTED…expected "ann@example.com"`, 0},
		{key, current, byCertificate(roots, "", "builds|example.com"), "UNTRUSTED…expected a match of", 0},
		{key, ca.Certify(key, hour(-1), hour(1), server), ca.Signer("ca"), "UNTRUSTED…incompatible key usage", 0},
		{key, current, st.NewAuthority(t).Signer("ca"), "UNTRUSTED…does not lead to the roots", 0},
		{st.NewKey(t), current, ca.Signer("ca"), "UNTRUSTED…not made with the key of its certificate", 0},
	} {
		w := newFixture(t)
		w.Attach(app, w.image, "", c.key.Signs(w.image, c.leaf, ca.Certificate))
		if j := w.expectResults(signerList(c.signer), c.want); j.GetUntil() != c.until {
			t.Errorf("%s: until %d, want %d", c.want, j.GetUntil(), c.until)
		}
	}
}

func TestResultHasStableSignatureIDAndAllChainKeys(t *testing.T) {
	w, key := newFixture(t), st.NewKey(t)
	w.Attach(app, w.image, "", key.Signs(w.image))
	first := w.expectResults(signerList(key.Signer("k")), "VALID")
	w.Attach(app, w.image, "", key.Signs(w.image), key.Signs(w.image))
	ids, err := KeyIDs([]byte(key.PEM()))
	st.Must(t, err)
	if again := w.expectResults(signerList(key.Signer("k")), "VALID"); !bytes.Equal(again.GetSignature(), first.GetSignature()) || !slices.EqualFunc(again.GetKeys(), ids, bytes.Equal) {
		t.Errorf("signed again it is %v, and was %v; the key is %x", again, first, ids)
	}
	w.Attach(app, w.image, st.CosignArtifact, key.Signs(w.image))
	w.expectResults(signerList(key.Signer("k")), "VALID", "VALID") // both are listed, because either manifest may be deleted

	w = newFixture(t)
	w.replay("bundle-certificate")
	above := slices.Concat(file(t, "middle.pem"), file(t, "root.pem"))
	ids, err = KeyIDs(above)
	st.Must(t, err)
	if j := w.expectResults(signerList(byCertificate(string(above), "builds@example.com", "")), "VALID"); len(ids) != 2 || !slices.EqualFunc(j.GetKeys()[1:], ids, bytes.Equal) {
		t.Errorf("got the keys %x, want %x after the first", j.GetKeys(), ids)
	}
}

func TestUnreadableBlobIsAnErrorNotAnInvalidSignature(t *testing.T) {
	w, key := newFixture(t), st.NewKey(t)
	w.Attach(app, w.image, "", key.Signs(w.image))
	payload, signer := digest.FromBytes(st.Payload(w.image)).String(), NewSigner(key.Signer("k"))
	for _, corrupt := range []func(){
		func() { w.Blobs.Delete(payload) },
		func() { w.Blobs.Store(payload, st.Payload(w.image)[1:]) },
		func() { w.Blobs.Store(payload, bytes.ToUpper(st.Payload(w.image))) },
	} {
		corrupt()
		if verdict, err := w.verify(signer); err == nil {
			t.Errorf("got %v, want an error", verdict)
		}
	}
	w.replay("bundle")
	first := byKey("first", string(file(t, "first.pub")))
	w.expectResults(signerList(first), "VALID bundle first:", "INVALID cosign: is not examined yet")
	if verdict, err := w.verify(NewSigner(first)); err != nil || !Partial(verdict) {
		t.Errorf("got %v, %v; want a verdict that is partial", verdict, err)
	}
}

func TestTagFloodKeepsFirstAndLastAndIsReported(t *testing.T) {
	w, first, middle, last := newFixture(t), st.NewKey(t), st.NewKey(t), st.NewKey(t)
	junk := slices.Repeat([]st.Layer{st.NewKey(t).Signs(w.image)}, 200)
	held := w.Attach(app, w.image, "", slices.Concat([]st.Layer{first.Signs(w.image)}, junk, []st.Layer{middle.Signs(w.image)}, junk, []st.Layer{last.Signs(w.image)})...)
	if held.Size <= 64<<10 {
		t.Fatal("the manifest is not one of those in the store")
	}
	w.expectResults(signerList(first.Signer("first"), middle.Signer("middle"), last.Signer("last")), append([]string{
		"VALID cosign first:", "VALID cosign last:", "INVALID: 110 more were examined", "INVALID: 275 signatures of this manifest were not examined",
	}, slices.Repeat([]string{"UNTRUSTED"}, maxUnmatched)...)...)
}

func TestReferrerFloodKeepsFirstAndLastAndIsReported(t *testing.T) {
	w, first, last, junk := newFixture(t), st.NewKey(t), st.NewKey(t), st.NewKey(t)
	w.Attach(app, w.image, st.CosignArtifact, first.Signs(w.image))
	for range 5 * meta.MaxSignatures {
		w.Attach(app, w.image, st.CosignArtifact, junk.Signs(w.image))
	}
	w.Attach(app, w.image, st.CosignArtifact, last.Signs(w.image))
	w.expectResults(signerList(first.Signer("first"), last.Signer("last")), append([]string{
		"VALID", "VALID", "INVALID: 81 more were examined", "INVALID: at most 99 referrers",
	}, slices.Repeat([]string{"UNTRUSTED"}, maxUnmatched)...)...)
}

func TestMalformedSignatureIsInvalidAndReasonIsSanitized(t *testing.T) {
	key := st.NewKey(t)
	for want, l := range map[string]st.Layer{
		"has 262145 bytes":       {MediaType: st.Bundle, Body: make([]byte, maxSize+1)},
		"is no bundle":           {MediaType: st.Bundle, Body: []byte("[")},
		"no in-toto statement":   {MediaType: st.Bundle, Body: []byte("{}")},
		"as cosign writes one":   {MediaType: st.CosignLayer, Body: []byte("{}")},
		"is damaged":             {MediaType: "application/cose", Body: []byte("\xd2\x84")},
		"no layer that is a sig": {MediaType: "text/plain", Body: []byte("x")},
		"is of another image":    {MediaType: st.CosignLayer, Body: bytes.Replace(st.Payload(ocispec.Descriptor{Digest: "?"}), []byte("?"), bytes.Repeat([]byte(`\u001b[2J\n`), 999), 1)},
	} {
		w := newFixture(t)
		w.Attach(app, w.image, st.Bundle, l)
		if reason := w.expectResults(signerList(key.Signer("k")), "INVALID…"+want).GetReason(); len(reason) > maxText || strings.ContainsFunc(reason, unicode.IsControl) {
			t.Errorf("got the reason %q", reason)
		}
	}
}

func TestUnreferencedLayerIsNotASignature(t *testing.T) {
	w := newFixture(t)
	w.Blob(app, file(t, "tag-two.layer"))
	w.Put(app, st.TagOf(w.image), bytes.Replace(file(t, "tag-two.manifest"), []byte(`"layers":`), []byte(`"layers":[],"Layers":`), 1))
	w.expectResults(signerList(byKey("first", string(file(t, "first.pub")))), "INVALID…no layer that is a signature")
}

type panickingVerifier struct{}

func (panickingVerifier) verify(context.Context, *parsedSignature) (match, error) {
	panic("out of range")
}

func TestPanickingOrInvalidSignerDoesNotAffectOthers(t *testing.T) {
	w, key := newFixture(t), st.NewKey(t)
	w.Attach(app, w.image, "", key.Signs(w.image), st.NewKey(t).Signs(w.image))
	verdict, err := w.verify(&Signer{name: "p", signerVerifier: panickingVerifier{}}, NewSigner(byKey("b", "none")), NewSigner(key.Signer("k")))
	st.Must(t, err)
	all := verdict.GetJudgements()
	if len(all) != 2 || !isValid(all[0]) || !strings.Contains(all[1].GetReason(), "panic: out of range; for b it cannot be verified") {
		t.Errorf("got %v", verdict)
	}
}

// FuzzParse calls the parsers directly, because the recovery from panics would hide the bugs that it finds.
func FuzzParse(f *testing.F) {
	for _, name := range []string{"bundle", "bundle-certificate", "tag-two"} {
		f.Add(file(f, name+".layer"))
	}
	image := digest.FromBytes(file(f, "image.manifest"))
	f.Fuzz(func(t *testing.T, body []byte) {
		text := string(body)
		layer, _ := readLayer(map[string]string{"dev.sigstore.cosign/bundle": text, "dev.sigstore.cosign/chain": text}, body, image)
		bundle, _ := readBundle(body, image)
		for _, c := range []cosignSignature{layer, bundle} {
			if chain, err := c.chain(); len(chain) > maxChain || err == nil && len(chain) == 0 {
				t.Errorf("got %d certificates, %v", len(chain), err)
			}
		}
	})
}
