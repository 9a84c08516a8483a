package signature

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/notaryproject/notation-go"
	"github.com/notaryproject/notation-go/signer"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const jws, notationType = "application/jose+json", "application/vnd.cncf.notary.signature"

// notarize signs with notation's library and a certificate that lasts a day.
func notarize(t *testing.T, ca st.Authority, image ocispec.Descriptor, mediaType string, expiry time.Duration, change ...func(*x509.Certificate)) st.Layer {
	key := st.NewKey(t)
	leaf := ca.Certify(key, time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour), change...)
	s, err := signer.NewGenericSigner(key.PrivateKey, []*x509.Certificate{leaf, ca.Certificate})
	st.Must(t, err)
	body, _, err := s.Sign(t.Context(), image, notation.SignerSignOptions{SignatureMediaType: mediaType, ExpiryDuration: expiry, SigningAgent: "test"})
	st.Must(t, err)
	return st.Layer{MediaType: mediaType, Body: body}
}

func statement(name, scopes, level, identity string) string {
	return fmt.Sprintf(`{"name":%q,"registryScopes":[%s],"signatureVerification":{"level":%q},"trustStores":["ca:acme"],"trustedIdentities":[%q]}`,
		name, scopes, level, identity)
}

func trustPolicy(statements ...string) []byte {
	return []byte(`{"version":"1.0","trustPolicies":[` + strings.Join(statements, ",") + `]}`)
}

func storeOf(ca st.Authority) fstest.MapFS {
	return fstest.MapFS{"x509/ca/acme/root.cer": {Data: ca.Certificate.Raw}, "x509/ca/acme/.DS_Store": {Data: []byte{0, 1}}}
}

func byStatement(t *testing.T, ca st.Authority, level, identity string) []*metav1.Signer {
	signers, _, err := ReadNotation(trustPolicy(statement("acme", `"*"`, level, identity)), storeOf(ca))
	st.Must(t, err)
	return signers
}

func TestNotationChecksStoreIdentityLevelAndExpiry(t *testing.T) {
	for _, mediaType := range []string{jws, coseLayer} {
		synctest.Test(t, func(t *testing.T) {
			ca, begun := st.NewAuthority(t), time.Now()
			strict, permissive := byStatement(t, ca, "strict", "x509.subject: C=US, ST=WA, O=Acme"), byStatement(t, ca, "permissive", "*")
			ends := func(j *metav1.Judgement, after time.Duration) {
				t.Helper()
				if want := begun.Add(after).UnixNano(); after != 0 && j.GetUntil() != want || after == 0 && j.GetUntil() != 0 {
					t.Errorf("got %v, want an end after %v", j, after)
				}
			}
			brief, lasting, moved, retyped := newFixture(t), newFixture(t), newFixture(t), newFixture(t)
			brief.Attach(app, brief.image, notationType, notarize(t, ca, brief.image, mediaType, time.Hour))
			lasting.Attach(app, lasting.image, notationType, notarize(t, ca, lasting.image, mediaType, 0))
			moved.Attach(app, moved.image, notationType, notarize(t, ca, moved.Image(app, "other"), mediaType, time.Hour))
			other := retyped.image
			other.MediaType = ocispec.MediaTypeImageManifest
			retyped.Attach(app, retyped.image, notationType, notarize(t, ca, other, mediaType, 0))

			ends(brief.expectResults(strict, "VALID notation acme CN=builds,O=Acme,ST=WA,C=US:"), time.Hour)
			ends(lasting.expectResults(strict, "VALID"), 24*time.Hour)
			ends(brief.expectResults(permissive, "VALID"), 0)
			retyped.expectResults(strict, "UNTRUSTED…descriptor mismatch")
			brief.expectResults(byStatement(t, ca, "strict", "x509.subject: C=US, ST=WA, O=Else"), "UNTRUSTED…does not match")
			brief.expectResults(byStatement(t, st.NewAuthority(t), "strict", "*"), "UNTRUSTED…for acme it does not hold")
			brief.expectResults(signerList(ca.Signer("ca"), st.NewKey(t).Signer("k")), "UNTRUSTED notation: is of no signer")

			time.Sleep(time.Hour)
			ends(brief.expectResults(strict, "EXPIRED notation acme…ended at 2000-01-01T01:00:00Z"), 0)
			brief.expectResults(byStatement(t, st.NewAuthority(t), "strict", "*"), "UNTRUSTED")
			brief.expectResults(permissive, "VALID…only logs that expiry fails")
			moved.expectResults(strict, "INVALID notation: is of another image")
			lasting.expectResults(strict, "VALID")
			time.Sleep(24 * time.Hour)
			lasting.expectResults(strict, "EXPIRED notation acme…ended at 2000-01-02T00:00:00Z")
		})
	}
}

func TestCertificateURLsAreNeverFetched(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("%s was asked", r.URL) }))
	defer server.Close()
	w, ca := newFixture(t), st.NewAuthority(t)
	w.Attach(app, w.image, notationType, notarize(t, ca, w.image, jws, 0, func(c *x509.Certificate) {
		c.OCSPServer, c.CRLDistributionPoints, c.IssuingCertificateURL = []string{server.URL + "/ocsp"}, []string{server.URL + "/crl"}, []string{server.URL}
	}))
	w.expectResults(byStatement(t, ca, "strict", "*"), "VALID")
}

func TestNotationScopesMapToRepositories(t *testing.T) {
	store := storeOf(st.NewAuthority(t))
	const skip = `{"name":"unsigned","registryScopes":["r.example.com/tools"],"signatureVerification":{"level":"skip"}}`
	own := statement("own", `"r.example.com/team/app","localhost:5000/team/app"`, "strict", "*")
	signers, notes, err := ReadNotation(utf16(string(trustPolicy(own, skip, statement("watch", `"r.example.com/lab"`, "audit", "*"), statement("rest", `"*"`, "permissive", "*")))), store)
	st.Must(t, err)
	got := ""
	for _, s := range signers {
		got += fmt.Sprintln(s.GetName(), s.GetRepositories(), s.GetExcept())
	}
	if want := "own [team/app] []\nrest [] [lab team/app tools]\n"; got != want || len(notes) != 2 {
		t.Errorf("got %q and the notes %q, want %q and two", got, notes, want)
	}

	for want, policy := range map[string][]byte{
		"host names are ignored":        trustPolicy(own, statement("hub", `"docker.io/team/app"`, "strict", "*")),
		"does not enforce authenticity": trustPolicy(skip),
		"x509/ca/other":                 trustPolicy(strings.Replace(own, "ca:acme", "ca:other", 1)),
		`level "Strict"`:                trustPolicy(statement("a", `"*"`, "Strict", "*")),
		"line 2 is not valid JSON":      []byte("{\"version\": \"1.0\",\n}"),
		"is empty":                      nil,
	} {
		if _, _, err := ReadNotation(policy, store); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
