package signature

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sigstore/sigstore-go/pkg/bundle"
	"github.com/sigstore/sigstore-go/pkg/fulcio/certificate"
	"github.com/sigstore/sigstore-go/pkg/root"
	"github.com/sigstore/sigstore-go/pkg/verify"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// keylessVerifier verifies signatures made with a short-lived Fulcio certificate. A transparency log or a timestamp
// authority attests that the certificate was valid at the time of signing, so the signature never expires.
type keylessVerifier struct {
	trusted  *root.TrustedRoot
	verifier *verify.Verifier
	issuer   string
	subject  subject
}

func newKeylessVerifier(s *metav1.KeylessSigner) (k keylessVerifier, err error) {
	k.issuer = strings.TrimSpace(s.GetIssuer())
	if k.issuer == "" {
		return k, errors.New("issuer: is empty, expected one such as https://token.actions.githubusercontent.com")
	}
	if k.subject, err = readSubject(s.GetSubject(), s.GetSubjectPattern()); err != nil {
		return k, err
	}
	if k.trusted, err = readTrustedRoot(s.GetTrustedRoot()); err != nil {
		return k, fmt.Errorf("trusted root: %w", err)
	}
	// Require only the kinds of evidence that the trusted root supports. Private instances, such as GitHub's, have no
	// logs.
	options := []verify.VerifierOption{verify.WithObserverTimestamps(1)}
	if len(k.trusted.RekorLogs()) > 0 {
		options = append(options, verify.WithTransparencyLog(1))
	}
	if len(k.trusted.CTLogs()) > 0 {
		options = append(options, verify.WithSignedCertificateTimestamps(1))
	}
	k.verifier, err = verify.NewVerifier(k.trusted, options...)
	return k, err
}

func readTrustedRoot(text string) (*root.TrustedRoot, error) {
	text, err := readJSON([]byte(text))
	if err != nil {
		return nil, err
	}
	trusted, err := root.NewTrustedRootFromJSON([]byte(text))
	switch {
	case err != nil:
		return nil, fmt.Errorf("is not a trusted_root.json as written by `cosign trusted-root create`: %w", err)
	case len(trusted.FulcioCertificateAuthorities()) == 0:
		return nil, errors.New("has no certificateAuthorities")
	case len(trusted.RekorLogs())+len(trusted.TimestampingAuthorities()) == 0:
		return nil, errors.New("has neither tlogs nor timestampAuthorities, one of which must attest when a signature was made")
	}
	return trusted, nil
}

func (k keylessVerifier) verify(_ context.Context, s *parsedSignature) (match, error) {
	chain, err := s.chain()
	if err != nil {
		return match{}, err
	}
	// Compare the identity first, because that is cheapest. It is trusted only after the certificate is verified.
	identity, err := certificate.SummarizeCertificate(chain[0])
	switch {
	case err != nil || identity.Issuer == "":
		return match{}, errUnknownSigner
	case identity.Issuer != k.issuer:
		return match{}, fmt.Errorf("names the issuer %q, expected %q", identity.Issuer, k.issuer)
	case !k.subject.matches(identity.SubjectAlternativeName):
		return match{}, fmt.Errorf("names %q, expected %s", identity.SubjectAlternativeName, k.subject)
	}
	if err := checkTimeProofs(timeProofsOf(s.bundle.GetVerificationMaterial())...); err != nil {
		return match{}, err
	}
	b, err := bundle.NewBundle(s.bundle)
	if err != nil {
		return match{}, fmt.Errorf("is damaged: %w", err)
	}
	artifact := verify.WithoutArtifactUnsafe() // An envelope contains its message, and readBundle has already compared the digest.
	if s.format == cosignFormat {
		artifact = verify.WithArtifact(bytes.NewReader(s.message))
	}
	result, err := k.verifier.Verify(b, verify.NewPolicy(artifact, verify.WithoutIdentitiesUnsafe()))
	if err != nil {
		return match{}, fmt.Errorf("does not hold against the trusted root: %w", err)
	}
	// The chains provide the keys of the issuing certificates.
	chains, err := verify.VerifyLeafCertificate(result.VerifiedTimestamps[0].Timestamp, chain[0], k.trusted)
	if err != nil {
		return match{}, fmt.Errorf("does not hold against the trusted root: %w", err)
	}
	return match{identity: identity.SubjectAlternativeName, keys: idsOf(chains[0]), payload: s.message}, nil
}
