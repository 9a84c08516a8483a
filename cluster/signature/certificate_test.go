package signature

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"testing"
)

func TestSubjectsKeepTheFormThatReleasedPoliciesMatch(t *testing.T) {
	email := pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}, Value: "a@b"}
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "ci", Names: []pkix.AttributeTypeAndValue{email}}}
	if got, want := namesOf(leaf), []string{"CN=ci,1.2.840.113549.1.9.1=#0c03614062"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
