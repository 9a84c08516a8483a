package signature

import (
	"context"
	"crypto/ecdsa"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	bundlev1 "github.com/sigstore/protobuf-specs/gen/pb-go/bundle/v1"
	commonv1 "github.com/sigstore/protobuf-specs/gen/pb-go/common/v1"
	dssev1 "github.com/sigstore/protobuf-specs/gen/pb-go/dsse"
	rekorv1 "github.com/sigstore/protobuf-specs/gen/pb-go/rekor/v1"
	"github.com/sigstore/sigstore-go/pkg/root"
	"github.com/sigstore/sigstore-go/pkg/testing/ca"
	"github.com/sigstore/sigstore-go/pkg/testing/data"
	"github.com/sigstore/sigstore-go/pkg/tlog"
	"google.golang.org/protobuf/encoding/protojson"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const issuer, builds = "https://ci.example.com", "builds@example.com"

// sigstore wraps sigstore-go's virtual Fulcio, Rekor and timestamp authority, and encodes signatures as cosign does.
type sigstore struct {
	*ca.VirtualSigstore
	t *testing.T
}

func newSigstore(t *testing.T) sigstore {
	v, err := ca.NewVirtualSigstore()
	st.Must(t, err)
	return sigstore{v, t}
}

func (s sigstore) root(rekor, ct map[string]*root.TransparencyLog) string {
	for _, logs := range []map[string]*root.TransparencyLog{rekor, ct} {
		for id, log := range logs {
			log.ID, _ = hex.DecodeString(id)
		}
	}
	trusted, err := root.NewTrustedRoot(root.TrustedRootMediaType01, s.FulcioCertificateAuthorities(), ct, s.TimestampingAuthorities(), rekor)
	st.Must(s.t, err)
	text, err := trusted.MarshalJSON()
	st.Must(s.t, err)
	return string(text)
}

func byIdentity(trustedRoot, issuer, subject, pattern string) *metav1.Signer {
	return &metav1.Signer{Name: "ci", Kind: &metav1.Signer_Keyless{
		Keyless: &metav1.KeylessSigner{TrustedRoot: trustedRoot, Issuer: issuer, Subject: subject, SubjectPattern: pattern},
	}}
}

// inclusionPromise returns a Rekor 1 entry with an inclusion promise, and the same entry as cosign 2's annotation.
func (s sigstore) inclusionPromise(e *ca.TestEntity) (*rekorv1.TransparencyLogEntry, string) {
	entries, _ := e.TlogEntries()
	entry := entries[0].TransparencyLogEntry()
	payload := tlog.RekorPayload{Body: entries[0].Body(), IntegratedTime: entry.GetIntegratedTime(), LogIndex: entry.GetLogIndex(), LogID: hex.EncodeToString(entry.GetLogId().GetKeyId())}
	promise, err := s.RekorSignPayload(payload)
	st.Must(s.t, err)
	text, err := json.Marshal(map[string]any{"SignedEntryTimestamp": promise, "Payload": payload})
	st.Must(s.t, err)
	entry.InclusionPromise = &rekorv1.InclusionPromise{SignedEntryTimestamp: promise}
	return entry, string(text)
}

// layer returns a signature with a log entry at the given time, or else with a timestamp.
func (s sigstore) layer(image ocispec.Descriptor, logged time.Time) st.Layer {
	e, err := s.SignAtTime(builds, issuer, st.Payload(image), logged)
	st.Must(s.t, err)
	content, _ := e.SignatureContent()
	identity, _ := e.VerificationContent()
	a := map[string]string{
		"dev.cosignproject.cosign/signature": base64.StdEncoding.EncodeToString(content.Signature()), "dev.sigstore.cosign/certificate": st.PEM(identity.Certificate()),
	}
	if stamps, _ := e.Timestamps(); logged.IsZero() {
		a["dev.sigstore.cosign/rfc3161timestamp"] = fmt.Sprintf(`{"SignedRFC3161Timestamp":%q}`, base64.StdEncoding.EncodeToString(stamps[0]))
	} else {
		_, a["dev.sigstore.cosign/bundle"] = s.inclusionPromise(e)
	}
	return st.Layer{MediaType: st.CosignLayer, Body: st.Payload(image), Annotations: a}
}

func statementOf(image ocispec.Descriptor) []byte {
	return fmt.Appendf(nil, `{"_type":"https://in-toto.io/Statement/v1","subject":[{"digest":{"sha256":%q}}],"predicateType":%q,"predicate":{}}`,
		image.Digest.Encoded(), signingPredicate)
}

// bundle returns a bundle for Rekor 1, or for Rekor 2 with a timestamp. change may modify it.
func (s sigstore) bundle(image ocispec.Descriptor, rekor int, change ...func(*bundlev1.Bundle)) st.Layer {
	material := &bundlev1.VerificationMaterial{}
	e, err := s.AttestAtTime(builds, issuer, statementOf(image), time.Now(), true)
	st.Must(s.t, err)
	entry, _ := s.inclusionPromise(e)
	entry.KindVersion = &rekorv1.KindVersion{Kind: "dsse", Version: "0.0.1"}
	if rekor == 2 {
		e, err = s.AttestHashedRekordV2(builds, issuer, statementOf(image))
		st.Must(s.t, err)
		entries, _ := e.TlogEntries()
		stamps, _ := e.Timestamps()
		entry = entries[0].TransparencyLogEntry()
		material.TimestampVerificationData = &bundlev1.TimestampVerificationData{Rfc3161Timestamps: []*commonv1.RFC3161SignedTimestamp{{SignedTimestamp: stamps[0]}}}
	}
	content, _ := e.SignatureContent()
	identity, _ := e.VerificationContent()
	material.TlogEntries = []*rekorv1.TransparencyLogEntry{entry}
	material.Content = &bundlev1.VerificationMaterial_Certificate{Certificate: &commonv1.X509Certificate{RawBytes: identity.Certificate().Raw}}
	b := &bundlev1.Bundle{MediaType: st.Bundle, VerificationMaterial: material, Content: &bundlev1.Bundle_DsseEnvelope{
		DsseEnvelope: &dssev1.Envelope{Payload: statementOf(image), PayloadType: inTotoType, Signatures: []*dssev1.Signature{{Sig: content.Signature()}}},
	}}
	for _, f := range change {
		f(b)
	}
	body, err := protojson.Marshal(b)
	st.Must(s.t, err)
	return st.Layer{MediaType: st.Bundle, Body: body}
}

func TestKeylessRequiresRootIssuerSubjectAndTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, other, image := newSigstore(t), newSigstore(t), newFixture(t).image
		logged, unlogged := s.root(s.RekorLogs(), nil), s.root(nil, nil)
		ci, private := byIdentity(logged, issuer, builds, ""), byIdentity(unlogged, issuer, builds, "")
		leaf, key, err := s.GenerateLeafCert(builds, issuer)
		st.Must(t, err)
		timeless := st.NewKey(t)
		timeless.PrivateKey = key.(*ecdsa.PrivateKey)
		// The timestamp covers only the signature, so only verifying the signature itself detects the swapped payload.
		otherImage := ocispec.Descriptor{Digest: "sha256:" + image.Digest[7+32:] + image.Digest[7:7+32]}
		swapped := s.layer(otherImage, time.Time{})
		swapped.Body = st.Payload(image)
		const valid, untrusted = "VALID…ci builds@example.com:", "UNTRUSTED…does not hold against the trusted root"
		cases := []struct {
			layer  st.Layer
			signer *metav1.Signer
			want   string
		}{
			{s.layer(image, time.Now()), ci, valid},
			{s.bundle(image, 1), ci, valid},
			{s.bundle(image, 2), byIdentity(logged, issuer, "", `.*@example\.com`), valid},
			{s.layer(image, time.Time{}), private, valid},
			{s.layer(image, time.Time{}), ci, untrusted},
			{s.layer(image, time.Now().Add(time.Hour/2)), ci, untrusted},
			{timeless.Signs(image, leaf), private, untrusted},
			{swapped, private, untrusted},
			{s.bundle(otherImage, 2, func(b *bundlev1.Bundle) { b.GetDsseEnvelope().Payload = statementOf(image) }), private, untrusted},
			{other.bundle(image, 1), ci, untrusted},
			{s.bundle(image, 2, func(b *bundlev1.Bundle) {
				b.VerificationMaterial.TlogEntries[0].CanonicalizedBody = make([]byte, maxTimeProofBytes+1)
			}), ci, "UNTRUSTED…log entry or timestamp of 16385 bytes"},
			{s.bundle(image, 1), byIdentity(s.root(s.RekorLogs(), s.CTLogs()), issuer, builds, ""), "UNTRUSTED…signed certificate timestamp"},
			{s.bundle(image, 1), byIdentity(logged, "https://else.example.com", builds, ""), `UNTRUSTED…names the issuer "https://ci.example.com"`},
			{s.bundle(image, 1), byIdentity(logged, issuer, "ann@example.com", ""), `UNTRUSTED…names "builds@example.com", expected "ann@example.com"`},
			{s.bundle(otherImage, 1), ci, "INVALID…is of another image"},
		}
		time.Sleep(1000 * time.Hour) // all certificates have expired
		for i, c := range cases {
			w := newFixture(t)
			t.Log("case", i)
			w.Attach(app, image, st.Bundle, c.layer)
			if j := w.expectResults(signerList(c.signer), c.want); j.GetUntil() != 0 || isValid(j) && len(j.GetKeys()) != 3 {
				t.Errorf("got %v, want no end and three keys", j)
			}
		}
	})
}

// TestThePublicSigstoreIsVerifiedWithItsRootAlone uses a bundle from the public Sigstore that the library includes. It is
// an attestation, so the test bypasses the check of the payload.
func TestThePublicSigstoreIsVerifiedWithItsRootAlone(t *testing.T) {
	trusted, err := data.TrustedRoot(t, "public-good.json").MarshalJSON()
	st.Must(t, err)
	k, err := newSignerVerifier(byIdentity(string(trusted), "https://token.actions.githubusercontent.com", "", `https://github\.com/sigstore/sigstore-js/.*`))
	st.Must(t, err)
	_, err = k.verify(context.Background(), &parsedSignature{format: bundleFormat, cosignSignature: cosignSignature{bundle: data.Bundle(t, "sigstore.js@2.0.0-provenance.sigstore.json").Bundle}})
	st.Must(t, err)
}
