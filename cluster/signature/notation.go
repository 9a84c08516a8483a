package signature

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/notaryproject/notation-core-go/revocation"
	"github.com/notaryproject/notation-core-go/revocation/result"
	envelope "github.com/notaryproject/notation-core-go/signature"
	"github.com/notaryproject/notation-go"
	"github.com/notaryproject/notation-go/verifier"
	"github.com/notaryproject/notation-go/verifier/trustpolicy"
	"github.com/notaryproject/notation-go/verifier/truststore"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// notationVerifier verifies signatures against one statement of a notation trust policy. It behaves like `notation
// verify`, but without revocation checks and plugins (SIGNATURE-2).
type notationVerifier struct {
	statement trustpolicy.TrustPolicy
	verifier  notation.Verifier
}

func newNotationVerifier(s *metav1.NotationSigner) (*notationVerifier, error) {
	n := &notationVerifier{}
	text, err := readJSON([]byte(s.GetStatement()))
	if err == nil {
		err = json.Unmarshal([]byte(text), &n.statement)
	}
	if err != nil {
		return nil, fmt.Errorf("statement: %w", err)
	}
	n.statement.RegistryScopes = []string{"*"} // Signature policies check the scope, using Signer.repositories.
	stores := trustStores{}
	for _, store := range s.GetStores() {
		certificates, err := readCertificates(store.GetPem())
		if err == nil {
			err = truststore.ValidateCertificates(certificates)
		}
		if err != nil {
			return nil, fmt.Errorf("trust store %q: %w", store.GetName(), err)
		}
		stores[store.GetName()] = append(stores[store.GetName()], certificates...)
	}
	policy := &trustpolicy.Document{Version: "1.0", TrustPolicies: []trustpolicy.TrustPolicy{n.statement}}
	n.verifier, err = verifier.NewWithOptions(policy, stores, nil, verifier.VerifierOptions{
		RevocationCodeSigningValidator: offlineRevocation{}, RevocationTimestampingValidator: offlineRevocation{},
	})
	if err != nil {
		return nil, err
	}
	for _, name := range n.statement.TrustStores {
		if stores[name] == nil {
			return nil, fmt.Errorf("trust store %q: is named by statement %q, and has no certificates", name, n.statement.Name)
		}
	}
	return n, checkAuthentic(n.statement)
}

// checkAuthentic rejects a statement that does not enforce authenticity, because it would accept any image.
func checkAuthentic(s trustpolicy.TrustPolicy) error {
	level, err := s.SignatureVerification.GetVerificationLevel()
	if err == nil && level.Enforcement[trustpolicy.TypeAuthenticity] != trustpolicy.ActionEnforce {
		return fmt.Errorf("statement %q does not enforce authenticity (level %s), so it cannot be used as a signer: "+
			"exclude its repositories from the signature policy",
			s.Name, s.SignatureVerification.VerificationLevel)
	}
	return err
}

// checkEnvelope performs the checks of a notation signature that do not depend on the signer. The library compares the
// digest last, and would report another image's expired signature as this image's (SIGNATURE-1).
func checkEnvelope(mediaType string, body []byte, image ocispec.Descriptor) error {
	chain, err := chainOfEnvelope(mediaType, body)
	if err != nil {
		return fmt.Errorf("is damaged: %w", err)
	}
	if _, err := readChain(chain); err != nil {
		return err
	}
	parsed, err := envelope.ParseEnvelope(mediaType, body)
	if err != nil {
		return fmt.Errorf("is damaged: %w", err)
	}
	content, err := parsed.Verify()
	if err != nil {
		return fmt.Errorf("is damaged: %w", err)
	}
	var payload struct{ TargetArtifact ocispec.Descriptor }
	if json.Unmarshal(content.Payload.Content, &payload) != nil || payload.TargetArtifact.Digest != image.Digest {
		return fmt.Errorf("is of another image, %s", payload.TargetArtifact.Digest)
	}
	return checkTimeProofs(content.SignerInfo.UnsignedAttributes.TimestampSignature)
}

func (n *notationVerifier) verify(ctx context.Context, s *parsedSignature) (match, error) {
	if s.format != notationFormat {
		return match{}, errUnknownSigner
	}
	began := time.Now()
	outcome, err := n.verifier.Verify(ctx, s.image, s.body, notation.VerifierVerifyOptions{
		ArtifactReference: "any/repository@" + s.image.Digest.String(), SignatureMediaType: s.mediaType,
	})
	if outcome == nil || outcome.EnvelopeContent == nil {
		return match{}, fmt.Errorf("is damaged: %w", err)
	}
	info, now := outcome.EnvelopeContent.SignerInfo, time.Now()
	leaf := info.CertificateChain[0]
	m := match{
		identity: pemfile.Subject(leaf), keys: idsOf(info.CertificateChain),
		payload: fmt.Appendf(nil, "%d %d %s",
			info.SignedAttributes.SigningTime.Unix(), info.SignedAttributes.Expiry.Unix(), outcome.EnvelopeContent.Payload.Content),
	}
	for _, r := range outcome.VerificationResults {
		switch end := checkExpiresAt(r.Type, info, n.statement); {
		case r.Action != trustpolicy.ActionEnforce:
			if r.Error != nil {
				m.remark = fmt.Sprintf("passes, since the statement only logs that %s fails: %v", r.Type, r.Error)
			}
		case r.Error == nil:
			if !end.Before(began) { // Otherwise a timestamp keeps the signature valid beyond that time.
				m.until = earlier(m.until, end)
			}
		case !end.IsZero() && !now.Before(end):
			return m.expiredAt(end), nil
		case r.Type == trustpolicy.TypeAuthenticTimestamp && now.Before(leaf.NotBefore):
			return match{}, notYetValidError{leaf.NotBefore}
		}
	}
	if err != nil {
		return match{}, fmt.Errorf("does not hold: %w", err)
	}
	return m, nil
}

// checkExpiresAt returns the time at which a check may start to fail, or zero for never. A trusted timestamp keeps a
// signature valid after its certificates expire.
func checkExpiresAt(check trustpolicy.ValidationType, info envelope.SignerInfo, s trustpolicy.TrustPolicy) time.Time {
	stamped := s.SignatureVerification.VerifyTimestamp != trustpolicy.OptionAfterCertExpiry &&
		slices.ContainsFunc(s.TrustStores, func(name string) bool { return strings.HasPrefix(name, "tsa:") })
	switch {
	case check == trustpolicy.TypeExpiry:
		return info.SignedAttributes.Expiry
	case check == trustpolicy.TypeAuthenticTimestamp && info.SignedAttributes.SigningScheme == envelope.SigningSchemeX509 && !stamped:
		return chainExpiry(info.CertificateChain)
	}
	return time.Time{}
}

// trustStores holds certificates by trust store name, such as "ca:acme".
type trustStores map[string][]*x509.Certificate

func (s trustStores) GetCertificates(_ context.Context, kind truststore.Type, name string) ([]*x509.Certificate, error) {
	return s[string(kind)+":"+name], nil
}

// offlineRevocation replaces the library's revocation check, which would contact the URLs in a certificate (SIGNATURE-2).
type offlineRevocation struct{}

func (offlineRevocation) ValidateContext(_ context.Context, o revocation.ValidateContextOptions) ([]*result.CertRevocationResult, error) {
	return slices.Repeat([]*result.CertRevocationResult{{Result: result.ResultNonRevokable}}, len(o.CertChain)), nil
}
