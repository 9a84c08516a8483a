package oidc

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/spiffe/go-spiffe/v2/bundle/spiffebundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"

	"github.com/pontoon-registry/pontoon/api/auth"
)

// certificate is a chain, leaf first and without its root, and the leaf's key. For a root, chain is empty.
type certificate struct {
	cert  *x509.Certificate
	chain []*x509.Certificate
	key   *ecdsa.PrivateKey
}

// issue signs the template. The zero certificate issues a root.
func (ca certificate) issue(template x509.Certificate, uris ...string) certificate {
	out := certificate{key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	template.NotBefore, template.NotAfter = cmp.Or(template.NotBefore, time.Now().Add(-time.Hour)), cmp.Or(template.NotAfter, time.Now().Add(time.Hour))
	for _, uri := range uris {
		template.URIs = append(template.URIs, must(url.Parse(uri)))
	}
	out.cert = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, &template, cmp.Or(ca.cert, &template), out.key.Public(), cmp.Or(ca.key, out.key)))))
	if ca.cert != nil {
		out.chain = append([]*x509.Certificate{out.cert}, ca.chain...)
	}
	return out
}

func (ca certificate) subCA(name string, lifetime time.Duration) certificate {
	return ca.issue(x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, NotAfter: time.Now().Add(lifetime),
	})
}

func newRoot(name string) certificate { return certificate{}.subCA(name, 24*time.Hour) }

func (ca certificate) svid(uris ...string) certificate { return ca.issue(x509.Certificate{}, uris...) }

func (ca certificate) pem() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.cert.Raw}))
}

// bundle returns a SPIFFE bundle with the CA and a key for JWT-SVIDs.
func (ca certificate) bundle(jwtKey *ecdsa.PrivateKey) string {
	b := spiffebundle.FromX509Authorities(spiffeid.RequireTrustDomainFromString("unused"), []*x509.Certificate{ca.cert})
	return string(must(must(b, b.AddJWTAuthority("k", jwtKey.Public())).Marshal()))
}

func loadIssuers(c ...Entry) *Issuers { return must(Load(c, slog.New(slog.DiscardHandler))) }

func wantCertificate(t *testing.T, s *Issuers, c certificate, parts string) *auth.IDToken {
	t.Helper()
	verified, err := s.VerifyCertificate(c.chain)
	if wantError(t, err, parts); err == nil && verified == nil {
		t.Fatal("the certificate was ignored")
	}
	return verified
}

const builder = "spiffe://example.org/ci/builder"

func TestX509SVIDIsVerifiedAgainstItsOwnTrustDomain(t *testing.T) {
	own, partner := newRoot("own"), newRoot("partner")
	s := loadIssuers(
		Entry{Name: "own", TrustDomain: "spiffe://example.org", ClientCA: writeTemp(t, "\ufeff"+own.bundle(partner.key))},
		Entry{Name: "partner", TrustDomain: "partner.org", ClientCA: writeTemp(t, strings.ReplaceAll(partner.pem(), "\n", "\r\n"))},
	)
	intermediate := own.subCA("intermediate", time.Minute)
	got := wantCertificate(t, s, intermediate.svid(builder), "")
	if got.Issuer != "own" || claims(got.Claims).single("sub") != builder || !got.Expires.Equal(intermediate.cert.NotAfter) {
		t.Errorf("got %+v, expected the SPIFFE ID and the expiry of the intermediate", got)
	}
	wantCertificate(t, s, partner.svid("spiffe://partner.org/ci"), "")
	wantCertificate(t, s, partner.svid(builder), "unknown authority")
	wantCertificate(t, s, own.svid("spiffe://other.org/ci"), `trust domain "other.org"`)
	wantCertificate(t, s, own.svid(builder, "spiffe://example.org/admin"), "more than one URI")
	wantCertificate(t, s, own.svid("https://example.org/x", builder), "more than one URI")
	wantCertificate(t, s, own.svid("spiffe://example.org"), "expected the SPIFFE ID of a workload")
	wantCertificate(t, s, own.svid("spiffe://example.org/ci/../admin"), "not a valid X.509-SVID")
	wantCertificate(t, s, own.issue(x509.Certificate{IsCA: true, BasicConstraintsValid: true}, builder), "CA flag")
	wantCertificate(t, s, own.issue(x509.Certificate{NotAfter: time.Now().Add(-time.Second)}, builder), "expired at")
	wantCertificate(t, s, own.issue(x509.Certificate{NotBefore: time.Now().Add(time.Minute)}, builder), "not valid yet")

	wantError(t, s.CheckTrust("own", map[string][]string{"sub": {"spiffe://example.org/ci/*"}}), "")
	for _, pattern := range []string{"spiffe://*", "spiffe://example.org*", "spiffe://partner.org/ci"} {
		wantError(t, s.CheckTrust("own", map[string][]string{"sub": {builder, pattern}}), "start with spiffe://example.org/")
	}
}

func TestOrdinaryCertificateBecomesClaims(t *testing.T) {
	hosts, domain := newRoot("hosts"), newRoot("domain")
	entry := Entry{Name: "hosts", ClientCA: writeTemp(t, hosts.pem())}
	s := loadIssuers(entry, Entry{Name: "spire", TrustDomain: "example.org", ClientCA: writeTemp(t, domain.pem())})
	web := hosts.issue(x509.Certificate{Subject: pkix.Name{CommonName: "web-1", OrganizationalUnit: []string{"shop"}}, DNSNames: []string{"web-1.example.com"}})
	got := claims(wantCertificate(t, s, web, "").Claims)
	if got.single("sub") != "CN=web-1,OU=shop" || got.single("cn") != "web-1" || got.single("ou") != "shop" || got.single("dns") != "web-1.example.com" {
		t.Errorf("got %v", got)
	}
	wantCertificate(t, s, hosts.issue(x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}), "not valid for client authentication")
	wantCertificate(t, s, hosts.issue(x509.Certificate{NotAfter: time.Now().Add(-time.Second)}), "expired at")
	wantCertificate(t, s, hosts.svid(builder), "unknown authority")
	if verified, err := s.VerifyCertificate(newRoot("hosts").issue(x509.Certificate{Subject: web.cert.Subject}).chain); verified != nil || err != nil {
		t.Errorf("a certificate of another CA: got %v, %v, expected it to be ignored", verified, err)
	}
	wantCertificate(t, loadIssuers(entry, Entry{Name: "twin", ClientCA: entry.ClientCA}), web, "both hosts and twin")
	wantVerify(t, s, a.token(object{"iss": nil, "aud": ""}), "not in auth.oidc")
}

func TestSubjectsKeepTheFormThatReleasedMappingsMatch(t *testing.T) {
	hosts := newRoot("hosts")
	s := loadIssuers(Entry{Name: "hosts", ClientCA: writeTemp(t, hosts.pem())})
	domain := pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, Value: "com"}
	web := hosts.issue(x509.Certificate{Subject: pkix.Name{CommonName: "web-1", ExtraNames: []pkix.AttributeTypeAndValue{domain}}})
	got := claims(wantCertificate(t, s, web, "").Claims).single("sub")
	if want := "CN=web-1,0.9.2342.19200300.100.1.25=#1303636f6d"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func jwtSVID(key *ecdsa.PrivateKey, changes object) string {
	all := object{"iss": nil, "sub": builder}
	maps.Copy(all, changes)
	return sign(jose.ES256, key, payload(all), "kid", "k")
}

func TestJWTSVIDIsVerifiedAgainstItsOwnTrustDomain(t *testing.T) {
	ca, own, partner := newRoot("ca"), newRoot("own").key, newRoot("partner").key
	file := writeTemp(t, ca.bundle(own))
	s := loadIssuers(
		Entry{Name: "own", TrustDomain: "example.org", Audience: "registry", JWKS: file},
		Entry{Name: "partner", TrustDomain: "partner.org", Audience: "registry", JWKS: writeTemp(t, ca.bundle(partner))},
		Entry{Name: "plain", Issuer: issuerURL, Audience: "plain", JWKS: file},
	)
	wantVerify(t, s, jwtSVID(own, nil), "")
	wantVerify(t, s, jwtSVID(own, object{"iss": "https://spire.example.org"}), "")
	wantVerify(t, s, jwtSVID(own, object{"iss": issuerURL, "aud": "plain"}), "")
	wantVerify(t, s, jwtSVID(partner, object{"sub": "spiffe://partner.org/ci"}), "")
	wantVerify(t, s, jwtSVID(partner, nil), "signed by no key of the issuer own")
	wantVerify(t, s, jwtSVID(own, object{"sub": "spiffe://other.org/ci"}), "check trustdomain")
	wantVerify(t, s, jwtSVID(own, object{"aud": "vault"}), "has the audience")
	wantVerify(t, s, sign(jose.ES256, ca.key, payload(object{"sub": builder}), "typ", "JWT"), "signed by no key")
}

func TestBundleIsReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := newRoot("old"), newRoot("next")
		file := writeTemp(t, old.bundle(old.key))
		s := loadIssuers(Entry{Name: "spire", TrustDomain: "example.org", Audience: "registry", JWKS: file, ClientCA: file})
		expect := func(content string, trusted certificate, problem string) {
			t.Helper()
			wantError(t, os.WriteFile(file, []byte(content), 0o600), "")
			time.Sleep(2 * time.Second)
			for _, ca := range []certificate{old, next} {
				_, certErr := s.VerifyCertificate(ca.svid(builder).chain)
				_, tokenErr := s.Verify(t.Context(), jwtSVID(ca.key, nil))
				if want := ca.cert == trusted.cert; (certErr == nil) != want || (tokenErr == nil) != want {
					t.Errorf("%.20s: SVIDs of %s: got %v and %v", content, ca.cert.Subject, certErr, tokenErr)
				}
			}
			wantError(t, s.Problems()["spire"], problem)
		}
		expect(next.bundle(next.key), next, "")
		expect(`{"keys": [`, next, file)
		expect(`{"keys": []}`, certificate{}, "")
	})
}

func TestBundleEndpointServesAndRevokesKeys(t *testing.T) {
	ca := newRoot("ca")
	for bundle, problem := range map[string]string{ca.bundle(ca.key): "", `{"keys": []}`: "signed by no key", `{}`: "pontoon status"} {
		server, from := serve(t, responding(bundle))
		wantVerify(t, startIssuers(t, Entry{TrustDomain: "example.org", JWKS: server.URL, CA: from.ca}), jwtSVID(ca.key, object{"iss": issuerURL}), problem)
	}
}

func TestInvalidCertificateEntriesAreExplained(t *testing.T) {
	ca := newRoot("ca")
	bundle, empty := writeTemp(t, ca.bundle(ca.key)), writeTemp(t, `{"keys": []}`)
	for parts, e := range map[string]Entry{
		"trustdomain: got":                   {TrustDomain: "spiffe://example.org/ci", ClientCA: bundle},
		"people or profile":                  {TrustDomain: "b.org", Profile: "github", Audience: "r"},
		"jwks: is missing":                   {TrustDomain: "b.org"},
		"audience: is missing":               {TrustDomain: "b.org", JWKS: bundle},
		"use a separate entry":               {Profile: "github", Audience: "r", ClientCA: bundle},
		"set trustdomain for a SPIFFE":       {ClientCA: bundle},
		`has no key with "use": "x509-svid"`: {TrustDomain: "b.org", ClientCA: empty},
		`has no key with "use": "jwt-svid"`:  {TrustDomain: "b.org", Audience: "r", JWKS: empty},
		"first already accepts":              {TrustDomain: "example.org", ClientCA: bundle},
		"same issuer and audience":           {TrustDomain: "example.org", Audience: "r", JWKS: bundle},
	} {
		e.Name = "second"
		_, err := Load(Config{{Name: "first", TrustDomain: "example.org", Audience: "r", JWKS: bundle, ClientCA: bundle}, e}, slog.New(slog.DiscardHandler))
		wantError(t, err, parts)
	}
}

func TestExpiryOfTheLastClientCAIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := writeTemp(t, certificate{}.subCA("old", time.Hour).pem()+newRoot("new").pem())
		hosts := loadIssuers(Entry{Name: "hosts", ClientCA: path})
		domain := loadIssuers(Entry{Name: "spire", TrustDomain: "example.org", ClientCA: path})
		for _, want := range [][2]string{{"", ""}, {"auth.oidc.hosts", ""}, {"auth.oidc.hosts", "auth.oidc.spire"}} {
			time.Sleep(11 * time.Hour)
			wantError(t, hosts.Expiring(), want[0])
			wantError(t, domain.Expiring(), want[1])
		}
	})
}
