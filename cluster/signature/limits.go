package signature

import (
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"fmt"

	bundlev1 "github.com/sigstore/protobuf-specs/gen/pb-go/bundle/v1"
	"github.com/veraison/go-cose"
)

// The libraries compute with the keys in a signature before they know whether the keys are trusted. With one RSA key of
// about ten kilobytes, that takes seconds and cannot be canceled. Everything that may contain a key is therefore limited
// first (SIGNATURE-4).
const (
	// maxChain limits the certificates in a signature, and maxBits the size of their RSA keys.
	maxChain, maxBits = 10, 8192
	// maxTimeProofs limits a signature's transparency log entries and timestamps together, and maxTimeProofBytes the size
	// of each.
	maxTimeProofs, maxTimeProofBytes = 8, 16 << 10
)

func readChain(given [][]byte) (all []*x509.Certificate, err error) {
	if len(given) > maxChain {
		return nil, fmt.Errorf("has more than the %d certificates that are accepted", maxChain)
	}
	for _, der := range given {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("has a damaged certificate: %w", err)
		}
		if key, ok := c.PublicKey.(*rsa.PublicKey); ok && key.N.BitLen() > maxBits {
			return nil, fmt.Errorf("has an RSA key of %d bits, and at most %d are accepted", key.N.BitLen(), maxBits)
		}
		all = append(all, c)
	}
	return all, nil
}

func checkTimeProofs(all ...[]byte) error {
	if len(all) > maxTimeProofs {
		return fmt.Errorf("has %d log entries and timestamps, and at most %d are accepted", len(all), maxTimeProofs)
	}
	for _, item := range all {
		if len(item) > maxTimeProofBytes {
			return fmt.Errorf("has a log entry or timestamp of %d bytes, and at most %d are accepted", len(item), maxTimeProofBytes)
		}
	}
	return nil
}

func timeProofsOf(m *bundlev1.VerificationMaterial) (all [][]byte) {
	for _, entry := range m.GetTlogEntries() {
		all = append(all, entry.GetCanonicalizedBody())
	}
	for _, stamp := range m.GetTimestampVerificationData().GetRfc3161Timestamps() {
		all = append(all, stamp.GetSignedTimestamp())
	}
	return all
}

// chainOfEnvelope extracts the certificates of a notation envelope in the same way as notation's library, which offers no
// access to them before verification.
func chainOfEnvelope(mediaType string, body []byte) (chain [][]byte, err error) {
	if mediaType != coseLayer {
		var jws struct{ Header struct{ X5C [][]byte } }
		err = json.Unmarshal(body, &jws)
		return jws.Header.X5C, err
	}
	var message cose.Sign1Message
	err = message.UnmarshalCBOR(body)
	list, _ := message.Headers.Unprotected[cose.HeaderLabelX5Chain].([]any)
	for _, item := range list {
		der, _ := item.([]byte) // nil later fails to parse as a certificate.
		chain = append(chain, der)
	}
	return chain, err
}
