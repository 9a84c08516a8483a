package signature

import (
	"context"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"fmt"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/digitorus/timestamp"
	envelope "github.com/notaryproject/notation-core-go/signature"
	"github.com/notaryproject/tspclient-go"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// stamper is a fake timestamp authority.
type stamper struct {
	st.Authority
	key st.Key
}

func (s stamper) Timestamp(_ context.Context, r *tspclient.Request) (*tspclient.Response, error) {
	only, err := asn1.Marshal([]asn1.ObjectIdentifier{{1, 3, 6, 1, 5, 5, 7, 3, 8}})
	if err != nil {
		return nil, err
	}
	leaf := s.Certify(s.key, time.Now().Add(-time.Hour), time.Now().Add(time.Hour), func(c *x509.Certificate) {
		c.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 37}, Critical: true, Value: only}} // timestamping
	})
	der, err := (&timestamp.Timestamp{
		HashAlgorithm: crypto.SHA256, HashedMessage: r.MessageImprint.HashedMessage, Time: time.Now(), Nonce: r.Nonce,
		Policy: asn1.ObjectIdentifier{1, 2, 3}, AddTSACertificate: true,
	}).CreateResponseWithOpts(leaf, s.key.PrivateKey, crypto.SHA256)
	if err != nil {
		return nil, err
	}
	response := &tspclient.Response{}
	return response, response.UnmarshalBinary(der)
}

func TestNotationNeedsTrustedTimestampAfterCertificateExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, tsa, key := st.NewAuthority(t), stamper{st.NewAuthority(t), st.NewKey(t)}, st.NewKey(t)
		leaf := ca.Certify(key, time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
		signed := func(scheme envelope.SigningScheme, by tspclient.Timestamper) *fixture {
			w := newFixture(t)
			r := &envelope.SignRequest{SigningTime: time.Now(), SigningScheme: scheme, Timestamper: by, TSARootCAs: x509.NewCertPool()}
			r.TSARootCAs.AddCert(tsa.Certificate)
			payload, err := json.Marshal(map[string]any{"targetArtifact": w.image})
			st.Must(t, err)
			r.Payload = envelope.Payload{ContentType: "application/vnd.cncf.notary.payload.v1+json", Content: payload}
			r.Signer, err = envelope.NewLocalSigner([]*x509.Certificate{leaf, ca.Certificate}, key.PrivateKey)
			st.Must(t, err)
			e, err := envelope.NewEnvelope(jws)
			st.Must(t, err)
			body, err := e.Sign(r)
			st.Must(t, err)
			w.Attach(app, w.image, notationType, st.Layer{MediaType: jws, Body: body})
			return w
		}
		trusting := func(stores, when string) []*metav1.Signer {
			signers, _, err := ReadNotation(trustPolicy(fmt.Sprintf(`{"name":"acme","registryScopes":["*"],"trustStores":[%s],"trustedIdentities":["*"],
				"signatureVerification":{"level":"strict","verifyTimestamp":%q}}`, stores, when)), fstest.MapFS{
				"x509/ca/a/c.cer": {Data: ca.Certificate.Raw}, "x509/signingAuthority/a/c.cer": {Data: ca.Certificate.Raw},
				"x509/tsa/a/c.cer": {Data: tsa.Certificate.Raw}, "x509/tsa/other/c.cer": {Data: ca.Certificate.Raw},
			})
			st.Must(t, err)
			return signers
		}
		plain, stamped := signed(envelope.SigningSchemeX509, nil), signed(envelope.SigningSchemeX509, tsa)
		authority := signed(envelope.SigningSchemeX509SigningAuthority, nil)
		cases := []struct {
			w             *fixture
			signers       []*metav1.Signer
			ends          bool
			before, after string
		}{
			{stamped, trusting(`"ca:a","tsa:a"`, "always"), false, "VALID", "VALID"},
			{stamped, trusting(`"ca:a","tsa:a"`, "afterCertExpiry"), true, "VALID", "VALID"},
			{stamped, trusting(`"ca:a"`, ""), true, "VALID", "EXPIRED"},
			{stamped, trusting(`"ca:a","tsa:other"`, "always"), false, "UNTRUSTED…timestamp", "UNTRUSTED"},
			{stamped, trusting(`"ca:a","tsa:other"`, "afterCertExpiry"), true, "VALID", "EXPIRED"},
			{plain, trusting(`"ca:a","tsa:a"`, ""), false, "UNTRUSTED…no timestamp", "UNTRUSTED"},
			{plain, trusting(`"ca:a","tsa:a"`, "afterCertExpiry"), true, "VALID", "EXPIRED"},
			{plain, trusting(`"signingAuthority:a"`, ""), false, "UNTRUSTED", "UNTRUSTED"},
			{authority, trusting(`"signingAuthority:a"`, ""), false, "VALID", "VALID"},
			{authority, trusting(`"ca:a"`, ""), false, "UNTRUSTED", "UNTRUSTED"},
		}
		for i, c := range cases {
			if j := c.w.expectResults(c.signers, c.before); (j.GetUntil() == leaf.NotAfter.UnixNano()) != c.ends {
				t.Errorf("case %d: got %v, and the certificate ends at %v", i, j, leaf.NotAfter)
			}
		}
		time.Sleep(2 * time.Hour)
		for i, c := range cases {
			if j := c.w.expectResults(c.signers, c.after); j.GetUntil() != 0 {
				t.Errorf("case %d: got %v, want no end", i, j)
			}
		}
	})
}
