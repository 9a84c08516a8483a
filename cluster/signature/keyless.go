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

// keyless is a signer to whom a Fulcio gave a certificate for some minutes. A log or a timestamp authority attests that the
// signature was made within them, so it never ends.
type keyless struct {
	trusted  *root.TrustedRoot
	verifier *verify.Verifier
	issuer   string
	subject  subject
}

func readKeyless(s *metav1.KeylessSigner) (k keyless, err error) {
	if k.issuer = strings.TrimSpace(s.GetIssuer()); k.issuer == "" {
		return k, errors.New("issuer: is empty, expected one such as https://token.actions.githubusercontent.com")
	}
	if k.subject, err = readSubject(s.GetSubject(), s.GetSubjectPattern()); err != nil {
		return k, err
	}
	if k.trusted, err = readTrustedRoot(s.GetTrustedRoot()); err != nil {
		return k, fmt.Errorf("trusted root: %w", err)
	}
	// It asks of signatures what the root has. Private instances, such as GitHub's, have no logs.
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

func (k keyless) vouch(_ context.Context, s *signed) (proof, error) {
	chain, err := s.chain()
	if err != nil {
		return proof{}, err
	}
	// The identity comes first, since it costs least. It counts once the certificate is verified.
	who, err := certificate.SummarizeCertificate(chain[0])
	switch {
	case err != nil || who.Issuer == "":
		return proof{}, errStranger
	case who.Issuer != k.issuer:
		return proof{}, fmt.Errorf("names the issuer %q, expected %q", who.Issuer, k.issuer)
	case !k.subject.matches(who.SubjectAlternativeName):
		return proof{}, fmt.Errorf("names %q, expected %s", who.SubjectAlternativeName, k.subject)
	}
	if err := checkWitnesses(witnessesOf(s.bundle.GetVerificationMaterial())...); err != nil {
		return proof{}, err
	}
	b, err := bundle.NewBundle(s.bundle)
	if err != nil {
		return proof{}, fmt.Errorf("is damaged: %w", err)
	}
	artifact := verify.WithoutArtifactUnsafe() // an envelope has its message, whose digest the claim has compared
	if s.format == cosignFormat {
		artifact = verify.WithArtifact(bytes.NewReader(s.message))
	}
	result, err := k.verifier.Verify(b, verify.NewPolicy(artifact, verify.WithoutIdentitiesUnsafe()))
	if err != nil {
		return proof{}, fmt.Errorf("does not hold against the trusted root: %w", err)
	}
	chains, err := verify.VerifyLeafCertificate(result.VerifiedTimestamps[0].Timestamp, chain[0], k.trusted) // for the keys above it
	if err != nil {
		return proof{}, fmt.Errorf("does not hold against the trusted root: %w", err)
	}
	return proof{identity: who.SubjectAlternativeName, keys: idsOf(chains[0]), said: s.message}, nil
}
