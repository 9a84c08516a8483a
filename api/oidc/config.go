package oidc

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// Config is the configuration list auth.oidc.
type Config []Entry

// Entry configures an issuer with one audience, for either workloads or people.
type Entry struct {
	// Name identifies the entry in trust mappings and rules. It is required.
	Name string
	// Profile is one of Profiles. The default is the profile of a well-known Issuer, if any.
	Profile string
	// Issuer is the exact iss claim. The default is the profile's issuer.
	Issuer string
	// Audience must be in the aud claim. For people it is the client ID. It is required, unless the entry accepts only
	// certificates.
	Audience string
	// JWKS is the file or URL of the keys. By default it is found by discovery.
	JWKS string
	// CA is a file of CA certificates for requests to the issuer. The default is the system's pool.
	CA string
	// BearerFile holds a token for fetching keys. It is sent only to the origin of JWKS or, if that is empty, of Issuer.
	BearerFile string
	// Lifetime is the maximum lifetime of a secret that a token is exchanged for. The default is 6 hours, or 7 days for
	// people.
	Lifetime time.Duration
	// People is nil for workloads.
	People *People
	// TrustDomain is the name of a SPIFFE trust domain. If it is set, tokens must be JWT-SVIDs and certificates X.509-SVIDs
	// of that domain, and Issuer is optional.
	TrustDomain string
	// ClientCA is a file with the CA certificates whose client certificates can log in. It is PEM or, with TrustDomain, a
	// SPIFFE bundle.
	ClientCA string
}

// acceptsTokens reports whether the entry is for ID tokens. It may be for certificates too.
func (e Entry) acceptsTokens() bool {
	return e.ClientCA == "" || e.People != nil || cmp.Or(e.Profile, e.Issuer, e.Audience, e.JWKS, e.CA, e.BearerFile) != ""
}

// AcceptsCertificates reports whether any entry accepts client certificates.
func (c Config) AcceptsCertificates() bool {
	return slices.ContainsFunc(c, func(e Entry) bool { return e.ClientCA != "" })
}

// Settled returns the entry with its defaults applied.
func (e Entry) Settled() Entry {
	e.TrustDomain = strings.TrimSuffix(strings.TrimPrefix(e.TrustDomain, "spiffe://"), "/")
	e.Profile = cmp.Or(e.Profile, detectProfile(e.Issuer))
	e.Issuer = cmp.Or(e.Issuer, profiles()[e.Profile].issuer)
	if e.People != nil {
		e.People, e.Lifetime = e.People.withDefaults(), cmp.Or(e.Lifetime, 7*24*time.Hour)
	}
	e.Lifetime = cmp.Or(e.Lifetime, 6*time.Hour)
	return e
}

// Validate returns the joined errors of all invalid entries. Each starts with its key, such as auth.oidc.0.name. It opens
// no file.
func (c Config) Validate() error {
	var errs []error
	for i, e := range c {
		e = e.Settled()
		err := cmp.Or(e.checkName(), e.checkTrustDomain(), e.checkIssuer(), e.checkKeys(), e.checkPeople(), e.checkUnique(c[:i]))
		if err != nil {
			errs = append(errs, entryError(i, err))
		}
	}
	return errors.Join(errs...)
}

// entryError returns an error about a key of entry i with the full path of that key.
func entryError(i int, err error) error {
	prefix := fmt.Sprintf("auth.oidc.%d.", i)
	key, problem := field.Split(err)
	return &field.Error{Err: fmt.Errorf("%s%w", prefix, err), Field: prefix + key, Problem: problem}
}

func (e Entry) checkName() error {
	if e.Name == auth.ModeHtpasswd || e.Name == policy.SourceLDAP {
		return field.Errorf("name", "%s is reserved for auth.%[1]s: choose another", e.Name)
	}
	if err := policy.CheckSource(e.Name); err != nil {
		return field.Errorf("name", "%w", err)
	}
	return nil
}

func (e Entry) checkIssuer() error {
	switch known := detectProfile(e.Issuer); {
	case !e.acceptsTokens():
	case e.ClientCA != "" && e.TrustDomain == "":
		return field.Errorf("clientca", "cannot be combined with settings for ID tokens, except with trustdomain: use a separate entry")
	case e.Profile != "" && !slices.Contains(Profiles(), e.Profile):
		return field.Errorf("profile", "got %.40q, expected one of %v", e.Profile, Profiles())
	case known != "" && known != e.Profile:
		return field.Errorf("profile", "got %s, expected %s for this issuer", e.Profile, known)
	case e.Issuer == "" && e.TrustDomain == "":
		return field.Errorf("issuer", "is missing: name the iss of its tokens, exactly")
	case (e.JWKS == "" || e.People != nil) && (!isSecureURL(e.Issuer) || strings.ContainsAny(e.Issuer, "?#")):
		return field.Errorf("issuer", "expected an https URL without a login or query (http only on loopback)")
	case e.Audience == "":
		return field.Errorf("audience", "is missing, so tokens for other services would be accepted: "+
			"set the registry's host, or for people the client's id")
	}
	return nil
}

func (e Entry) checkKeys() error {
	if e.onDisk() && (e.CA != "" || e.BearerFile != "") {
		return field.Errorf("jwks", "is a file, so nothing is fetched: leave out ca and bearerfile")
	}
	if e.JWKS != "" && !e.onDisk() && !isSecureURL(e.JWKS) {
		return field.Errorf("jwks", "expected a file, or an https URL without a login (http only on loopback)")
	}
	return nil
}

func (e Entry) checkUnique(others Config) error {
	for _, other := range others {
		if other.Name == e.Name {
			return field.Errorf("name", "%s is used twice", e.Name)
		}
		other = other.Settled()
		sameDomain := e.TrustDomain != "" && other.TrustDomain == e.TrustDomain
		if sameDomain && e.ClientCA != "" && other.ClientCA != "" {
			return field.Errorf("clientca", "%s already accepts the certificates of %s: use one entry for each trust domain",
				other.Name, e.TrustDomain)
		}
		sameIssuer := other.Issuer == e.Issuer && (e.TrustDomain == "" || other.TrustDomain == "")
		if e.acceptsTokens() && other.Audience == e.Audience && (sameDomain || sameIssuer) {
			return field.Errorf("audience", "%s has the same issuer and audience: give each entry an audience of its own", other.Name)
		}
	}
	return nil
}

func (e Entry) onDisk() bool { return e.JWKS != "" && !strings.Contains(e.JWKS, "://") }

// isSecureURL reports whether address is an HTTPS or loopback HTTP URL without credentials, so its responses cannot be
// tampered with.
func isSecureURL(address string) bool {
	u, err := url.Parse(address)
	return err == nil && u.Host != "" && u.User == nil && (u.Scheme == "https" || (u.Scheme == "http" && isLoopback(u)))
}

func isLoopback(u *url.URL) bool {
	ip, _ := netip.ParseAddr(u.Hostname())
	return ip.IsLoopback() || u.Hostname() == "localhost"
}
