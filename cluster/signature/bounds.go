package signature

import (
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"fmt"

	bundlev1 "github.com/sigstore/protobuf-specs/gen/pb-go/bundle/v1"
	"github.com/veraison/go-cose"
)

// The libraries compute with keys that a signature brings before they know whose they are, and one RSA key of some ten kilobytes
// takes seconds that no context ends. So all that may hold a key is bounded first (SIGNATURE-4).
const (
	// maxChain bounds the certificates that come with a signature, maxBits their keys.
	maxChain, maxBits = 10, 8192
	// maxWitnesses bounds its entries of logs and timestamps together, maxWitness the bytes of each.
	maxWitnesses, maxWitness = 8, 16 << 10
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

func checkWitnesses(all ...[]byte) error {
	if len(all) > maxWitnesses {
		return fmt.Errorf("has %d log entries and timestamps, and at most %d are accepted", len(all), maxWitnesses)
	}
	for _, one := range all {
		if len(one) > maxWitness {
			return fmt.Errorf("has a log entry or timestamp of %d bytes, and at most %d are accepted", len(one), maxWitness)
		}
	}
	return nil
}

func witnessesOf(m *bundlev1.VerificationMaterial) (all [][]byte) {
	for _, entry := range m.GetTlogEntries() {
		all = append(all, entry.GetCanonicalizedBody())
	}
	for _, stamp := range m.GetTimestampVerificationData().GetRfc3161Timestamps() {
		all = append(all, stamp.GetSignedTimestamp())
	}
	return all
}

// chainOfEnvelope reads the certificates of notation's envelope as its library will, which has no way to show them unverified.
func chainOfEnvelope(mediaType string, body []byte) (chain [][]byte, err error) {
	if mediaType != coseLayer {
		var jws struct{ Header struct{ X5C [][]byte } }
		err = json.Unmarshal(body, &jws)
		return jws.Header.X5C, err
	}
	var message cose.Sign1Message
	err = message.UnmarshalCBOR(body)
	list, _ := message.Headers.Unprotected[cose.HeaderLabelX5Chain].([]any)
	for _, one := range list {
		der, _ := one.([]byte) // nil is no certificate
		chain = append(chain, der)
	}
	return chain, err
}
