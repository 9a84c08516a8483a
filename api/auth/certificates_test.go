package auth

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// subjectIssuer maps a certificate's common name to the claim sub. Package oidc tests the verification of chains.
type subjectIssuer struct{ Issuers }

func (subjectIssuer) CheckTrust(string, map[string][]string) error { return nil }

func (subjectIssuer) VerifyCertificate(chain []*x509.Certificate) (*IDToken, error) {
	switch leaf := chain[0]; {
	case leaf.Subject.CommonName == "unrelated":
		return nil, nil
	case time.Now().After(leaf.NotAfter):
		return nil, errors.New("expired")
	default:
		return &IDToken{Issuer: "hosts", Expires: leaf.NotAfter, Claims: map[string][]string{"sub": {leaf.Subject.CommonName}}}, nil
	}
}

func TestCertificateLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLedger(t, `apply_policy {sections: ['rules', 'robots'] end_initial: true policy {
			rules {name: 'public' who: 'anonymous' role: 'viewer' repositories: 'public/**'}
			rules {name: 'team' who: ['robot:web', 'user:ann'] role: 'developer' repositories: 'team/**'}
			robots {name: 'web' trust {issuer: 'hosts' claims {name: 'sub' values: 'web-*'}}}
			robots {name: 'twin' trust {issuer: 'hosts' claims {name: 'sub' values: 'web-2'}}}}}`).newNode(t, "n")
		d.cfg.Elsewhere.Issuers = subjectIssuer{}
		const tokenURL = TokenPath + "?scope=repository:team/app:pull"
		expiry := time.Now().Add(5 * time.Minute)
		from := func(name string, r *http.Request) *http.Request {
			r.TLS = newRequest("GET", "/", "").TLS
			r.TLS.PeerCertificates = []*x509.Certificate{{Subject: pkix.Name{CommonName: name}, NotAfter: expiry}}
			return r
		}
		wantLogin := func(r *http.Request, words ...string) tokenResponse {
			t.Helper()
			g, _ := d.requestToken(r)
			d.wantPull("Bearer "+g.Token, words...)
			return g
		}
		wantRejected := func(name string) {
			t.Helper()
			if _, w := d.requestToken(from(name, newRequest("GET", tokenURL, ""))); w.Code != http.StatusUnauthorized || w.Header().Get("Connection") != "close" {
				t.Errorf("%s: got %d %v %s", name, w.Code, w.Header(), w.Body)
			}
		}

		granted := wantLogin(from("web-1", newRequest("GET", tokenURL, "")), "yes robot:web")
		if granted.ExpiresIn != 300 {
			t.Errorf("the token lasts %d s, expected 300", granted.ExpiresIn)
		}
		wantLogin(from("web-1", post("grant_type=password&scope=repository:team/app:pull")), "yes robot:web")
		withPassword := newRequest("GET", tokenURL, "")
		withPassword.SetBasicAuth("ann", "ann")
		wantLogin(from("web-1", withPassword), "yes user:ann")
		wantLogin(from("unrelated", newRequest("GET", tokenURL, "")), "anonymous")
		wantRejected("db-1")  // no robot
		wantRejected("web-2") // two robots
		d.wantResult(from("web-1", newRequest("GET", "/v2/team/app/manifests/v1", "")), []policy.Access{pullApp}, "no credentials")

		wantPublicPull := func(name, actions, subject string) {
			t.Helper()
			g, _ := d.requestToken(from(name, newRequest("GET", TokenPath+"?scope=repository:upstream:pull&scope=repository:public/app:"+actions, "")))
			id, err := d.Authorize(newRequest("GET", "/v2/public/app/manifests/v1", "Bearer "+g.Token), policy.Access{Repository: "public/app", Verb: policy.Pull})
			if id.Subject != subject || (g.Token == "") != (subject == "") {
				t.Errorf("%s with %s: got %q, %v, expected %q", name, actions, id.Subject, err, subject)
			}
		}
		wantPublicPull("web-1", "pull", "robot:web")
		wantPublicPull("db-1", "pull", policy.Anonymous)
		wantPublicPull("web-2", "pull", policy.Anonymous)
		wantPublicPull("db-1", "pull,push", "")

		time.Sleep(5*time.Minute - time.Second)
		d.wantPull("Bearer "+granted.Token, "yes robot:web")
		time.Sleep(2 * time.Second) // well within Leeway
		d.wantPull("Bearer "+granted.Token, "client certificate that expired", "invalid_token")
		wantRejected("web-1")
		wantPublicPull("web-1", "pull", policy.Anonymous)
	})
}
