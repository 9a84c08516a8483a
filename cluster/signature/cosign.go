package signature

import (
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/opencontainers/go-digest"
	bundlev1 "github.com/sigstore/protobuf-specs/gen/pb-go/bundle/v1"
	commonv1 "github.com/sigstore/protobuf-specs/gen/pb-go/common/v1"
	rekorv1 "github.com/sigstore/protobuf-specs/gen/pb-go/rekor/v1"
	"google.golang.org/protobuf/encoding/protojson"
)

const (
	// signingPredicate is the predicate type that `cosign sign` writes. Any other type is an attestation, which could
	// just as well say that the image is bad.
	signingPredicate = "https://sigstore.dev/cosign/sign/v1"
	inTotoType       = "application/vnd.in-toto+json"
)

// cosignSignature is a cosign signature, in either format, whose payload names the image (SIGNATURE-1). Its signer has
// not been verified yet.
type cosignSignature struct {
	message, signature []byte
	// bundle holds the verification material: certificates, transparency log entries and timestamps.
	bundle *bundlev1.Bundle
	// The hashes of the message are computed once, because every key of a policy is tried.
	sum256 [sha256.Size]byte
	sum384 [sha512.Size384]byte
	sum512 [sha512.Size]byte
}

func newCosignSignature(message, signature []byte, b *bundlev1.Bundle) cosignSignature {
	return cosignSignature{message, signature, b, sha256.Sum256(message), sha512.Sum384(message), sha512.Sum512(message)}
}

// chain returns the signature's certificates, leaf first, or errUnknownSigner if it has none.
func (c cosignSignature) chain() ([]*x509.Certificate, error) {
	material := c.bundle.GetVerificationMaterial()
	given := material.GetX509CertificateChain().GetCertificates()
	if cert := material.GetCertificate(); cert != nil {
		given = []*commonv1.X509Certificate{cert}
	}
	if len(given) == 0 {
		return nil, errUnknownSigner
	}
	var ders [][]byte
	for _, cert := range given {
		ders = append(ders, cert.GetRawBytes())
	}
	return readChain(ders)
}

func readBundle(body []byte, image digest.Digest) (cosignSignature, error) {
	b := &bundlev1.Bundle{}
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, b); err != nil {
		return cosignSignature{}, fmt.Errorf("is no bundle: %w", err)
	}
	envelope := b.GetDsseEnvelope()
	var statement struct {
		PredicateType string
		Subject       []struct{ Digest map[string]string }
	}
	if envelope.GetPayloadType() != inTotoType || len(envelope.GetSignatures()) != 1 ||
		json.Unmarshal(envelope.GetPayload(), &statement) != nil {
		return cosignSignature{}, errors.New("has no in-toto statement with one signature")
	}
	if statement.PredicateType != signingPredicate {
		return cosignSignature{}, fmt.Errorf("is an attestation of %s, and no signature", statement.PredicateType)
	}
	for _, subject := range statement.Subject {
		if subject.Digest[image.Algorithm().String()] == image.Encoded() {
			// DSSE's "pre-authentication encoding".
			message := fmt.Appendf(nil, "DSSEv1 %d %s %d %s",
				len(inTotoType), inTotoType, len(envelope.GetPayload()), envelope.GetPayload())
			return newCosignSignature(message, envelope.GetSignatures()[0].GetSig(), b), nil
		}
	}
	return cosignSignature{}, errors.New("is of another image")
}

// readLayer parses a signature in cosign 2's format, and converts its annotations to a bundle that sigstore-go can
// verify.
func readLayer(annotations map[string]string, body []byte, image digest.Digest) (cosignSignature, error) {
	var payload struct {
		Critical struct {
			Type  string
			Image struct {
				Digest digest.Digest `json:"docker-manifest-digest"`
			}
		}
	}
	signature, err := base64.StdEncoding.DecodeString(annotations["dev.cosignproject.cosign/signature"])
	if err != nil || json.Unmarshal(body, &payload) != nil || payload.Critical.Type != "cosign container image signature" {
		return cosignSignature{}, errors.New("is not written as cosign writes one")
	}
	if payload.Critical.Image.Digest != image {
		return cosignSignature{}, fmt.Errorf("is of another image, %s", payload.Critical.Image.Digest)
	}
	chain := &commonv1.X509CertificateChain{}
	rest := []byte(annotations["dev.sigstore.cosign/certificate"] + "\n" + annotations["dev.sigstore.cosign/chain"])
	for block, rest := pem.Decode(rest); block != nil && len(chain.Certificates) <= maxChain; block, rest = pem.Decode(rest) {
		chain.Certificates = append(chain.Certificates, &commonv1.X509Certificate{RawBytes: block.Bytes})
	}
	sum := sha256.Sum256(body)
	return newCosignSignature(body, signature, &bundlev1.Bundle{
		// the last version that accepts an inclusion promise instead of a proof
		MediaType: "application/vnd.dev.sigstore.bundle+json;version=0.1",
		Content: &bundlev1.Bundle_MessageSignature{MessageSignature: &commonv1.MessageSignature{
			MessageDigest: &commonv1.HashOutput{Algorithm: commonv1.HashAlgorithm_SHA2_256, Digest: sum[:]}, Signature: signature,
		}},
		VerificationMaterial: &bundlev1.VerificationMaterial{
			Content:                   &bundlev1.VerificationMaterial_X509CertificateChain{X509CertificateChain: chain},
			TlogEntries:               logEntries(annotations["dev.sigstore.cosign/bundle"]),
			TimestampVerificationData: timestamps(annotations["dev.sigstore.cosign/rfc3161timestamp"]),
		},
	}), nil
}

// logEntries parses cosign's bundle annotation. Like timestamps, it treats an invalid annotation as absent; a signer that
// needs it reports it as missing.
func logEntries(annotation string) []*rekorv1.TransparencyLogEntry {
	var promise struct {
		SignedEntryTimestamp []byte
		Payload              struct {
			Body                     []byte
			IntegratedTime, LogIndex int64
			LogID                    string
		}
	}
	var kind struct{ Kind, APIVersion string }
	if json.Unmarshal([]byte(annotation), &promise) != nil || json.Unmarshal(promise.Payload.Body, &kind) != nil {
		return nil
	}
	id, err := hex.DecodeString(promise.Payload.LogID)
	if err != nil {
		return nil
	}
	return []*rekorv1.TransparencyLogEntry{{
		LogId: &commonv1.LogId{KeyId: id}, LogIndex: promise.Payload.LogIndex, IntegratedTime: promise.Payload.IntegratedTime,
		KindVersion: &rekorv1.KindVersion{Kind: kind.Kind, Version: kind.APIVersion}, CanonicalizedBody: promise.Payload.Body,
		InclusionPromise: &rekorv1.InclusionPromise{SignedEntryTimestamp: promise.SignedEntryTimestamp},
	}}
}

func timestamps(annotation string) *bundlev1.TimestampVerificationData {
	var stamp struct{ SignedRFC3161Timestamp []byte }
	if json.Unmarshal([]byte(annotation), &stamp) != nil {
		return nil
	}
	return &bundlev1.TimestampVerificationData{
		Rfc3161Timestamps: []*commonv1.RFC3161SignedTimestamp{{SignedTimestamp: stamp.SignedRFC3161Timestamp}},
	}
}
