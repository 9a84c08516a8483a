package auth

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// Certificates is optionally implemented by Issuers that accept TLS client certificates as workload identities.
type Certificates interface {
	// VerifyCertificate verifies the chain that a client presented, leaf first, at the current time. It returns the
	// certificate's claims and expiry. It returns nil and no error if the certificate does not belong to any issuer.
	VerifyCertificate(chain []*x509.Certificate) (*IDToken, error)
}

// maxWorkload limits Identity.Workload, in characters.
const maxWorkload = 512

func hasCertificate(r *http.Request) bool { return r.TLS != nil && len(r.TLS.PeerCertificates) > 0 }

// byBasicOrCertificate authenticates a token request by its Basic credentials or, if it has none, by its client
// certificate (AUTH-17).
func (a *Authenticator) byBasicOrCertificate(r *http.Request, scopes []policy.Access) (*login, error) {
	l, err := a.byBasic(r)
	issuers, ok := a.cfg.Elsewhere.Issuers.(Certificates)
	if err != nil || l.Subject != policy.Anonymous || !ok || !hasCertificate(r) {
		return l, err
	}
	verified, err := issuers.VerifyCertificate(r.TLS.PeerCertificates)
	switch {
	case verified == nil && err == nil, a.isPublicPull(l.Identity, scopes) && (err != nil || !a.hasRobot(verified)):
		return l, nil
	case err != nil:
		a.countLogin(loginFailed)
		return unverifiedLogin(methodWorkload), unauthenticated("%v", err)
	}
	name := cmp.Or(verified.subject(), strings.Join(verified.Claims["uri"], " "), strings.Join(verified.Claims["dns"], " "))
	return &login{idToken: verified, certificateExpires: verified.Expires, Identity: policy.Identity{
		Method: methodWorkload, Workload: fmt.Sprintf("%.*s", maxWorkload, name),
	}}, nil
}

// isPublicPull reports whether a token request is only for pulls, and names a repository that anonymous may pull. One is
// enough, because containerd also names the upstream repository when it pulls from a mirror.
func (a *Authenticator) isPublicPull(anonymous policy.Identity, scopes []policy.Access) bool {
	return !needsWrite(scopes) && slices.ContainsFunc(scopes, func(s policy.Access) bool {
		return s.Repository != "" && a.Allows(anonymous, s)
	})
}

// hasRobot reports whether this node's local state maps a verified certificate to a robot.
func (a *Authenticator) hasRobot(verified *IDToken) bool {
	return a.viewLocal(func(v *meta.View) error { return a.mapWorkload(v.Access(), &login{idToken: verified}) }) == nil
}

// spiffeID returns the token's subject if that is a SPIFFE ID, and otherwise "".
func (t *IDToken) spiffeID() string {
	if !strings.HasPrefix(t.subject(), "spiffe://") {
		return ""
	}
	return fmt.Sprintf("%.*s", maxWorkload, t.subject())
}

// checkCertificate rejects a registry token whose client certificate has expired. Neither Leeway nor UploadGrace applies.
func (l *login) checkCertificate() error {
	if l.certificateExpires.IsZero() || time.Now().Before(l.certificateExpires) {
		return nil
	}
	return unauthenticated("the token was issued for a client certificate that expired at %s",
		l.certificateExpires.UTC().Format(time.RFC3339))
}

// tokenExpiry returns the expiry of a registry token that is issued now.
func (l *login) tokenExpiry(now time.Time, lifetime time.Duration) time.Time {
	if !l.certificateExpires.IsZero() && l.certificateExpires.Before(now.Add(lifetime)) {
		return l.certificateExpires
	}
	return now.Add(lifetime)
}
