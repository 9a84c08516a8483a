package oidc

import (
	"fmt"
	"strings"

	"github.com/spiffe/go-spiffe/v2/bundle/spiffebundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"

	"github.com/pontoon-registry/pontoon/api/keyset"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// trustDomain returns the parsed TrustDomain. It is zero if the entry has none or it is invalid.
func (e Entry) trustDomain() spiffeid.TrustDomain {
	domain, _ := spiffeid.TrustDomainFromString(e.TrustDomain) // checkTrustDomain reports the error
	return domain
}

func (e Entry) checkTrustDomain() error {
	if e.TrustDomain == "" {
		return nil
	}
	switch domain := e.trustDomain(); {
	case domain.IsZero() || e.TrustDomain != domain.Name():
		return field.Errorf("trustdomain", "got %.80q, expected a name in lower case without a port or path, such as example.org",
			e.TrustDomain)
	case e.People != nil || e.Profile != "":
		return field.Errorf("trustdomain", "cannot be combined with people or profile: use a separate entry")
	case e.Issuer == "" && e.JWKS == "" && e.acceptsTokens():
		return field.Errorf("jwks", "is missing: for JWT-SVIDs, set it to the SPIFFE bundle; "+
			"for X.509-SVIDs only, set clientca and omit audience")
	}
	return nil
}

// isWorkloadID reports whether id is the SPIFFE ID of a workload in the entry's trust domain.
func (e Entry) isWorkloadID(id string) bool {
	parsed, err := spiffeid.FromString(id)
	return err == nil && parsed.MemberOf(e.trustDomain()) && parsed.Path() != ""
}

// checkSPIFFEMapping requires a trust mapping to name the entry's trust domain. It accepts any mapping if there is none.
func (e Entry) checkSPIFFEMapping(claims map[string][]string) error {
	prefix := "spiffe://" + e.TrustDomain + "/"
	if e.TrustDomain == "" || allMatch(claims["sub"], func(pattern string) bool { return strings.HasPrefix(pattern, prefix) }) {
		return nil
	}
	return fmt.Errorf("expected the claim sub with SPIFFE IDs that start with %s", prefix)
}

// parseKeys parses the content of JWKS. A SPIFFE bundle without keys is valid, because that is how a trust domain revokes
// all its keys (SPIFFE Trust Domain and Bundle, section 4.1.3).
func (e Entry) parseKeys(body []byte) (*keyset.Set, error) {
	keys, err := keyset.ParseJWKS(body)
	if err != nil && e.TrustDomain != "" {
		if _, bundleErr := spiffebundle.Parse(e.trustDomain(), body); bundleErr == nil {
			return nil, nil
		}
	}
	return keys, err
}
