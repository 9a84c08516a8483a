package signature

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"math/big"
	"slices"
	"testing"

	"github.com/veraison/go-cose"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
)

func TestHugeKeysAndLongChainsAreRejected(t *testing.T) {
	key, ca := st.NewKey(t), st.NewAuthority(t)
	modulus := new(big.Int).SetBit(big.NewInt(1), maxBits, 1)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, &rsa.PublicKey{N: modulus, E: 65537}, key.PrivateKey)
	st.Must(t, err)
	for want, chain := range map[string][]*x509.Certificate{
		"RSA key of 8193 bits":          {ca.Certificate, {Raw: der}},
		"more than the 10 certificates": slices.Repeat([]*x509.Certificate{ca.Certificate}, maxChain+1),
	} {
		w := newFixture(t)
		var ders []any
		for _, c := range chain {
			ders = append(ders, c.Raw)
		}
		asJWS, err := json.Marshal(map[string]any{"header": map[string]any{"x5c": ders}})
		st.Must(t, err)
		message := cose.Sign1Message{Headers: cose.Headers{Unprotected: cose.UnprotectedHeader{cose.HeaderLabelX5Chain: ders}}, Signature: []byte{1}}
		asCOSE, err := message.MarshalCBOR()
		st.Must(t, err)
		w.Attach(app, w.image, "", key.Signs(w.image, chain...), st.Layer{MediaType: jws, Body: asJWS}, st.Layer{MediaType: coseLayer, Body: asCOSE})
		w.expectResults(signerList(ca.Signer("ca")), "UNTRUSTED cosign…"+want, "INVALID notation…"+want, "INVALID notation…"+want)
	}
}
