package remotes

import (
	"cmp"
	"crypto/subtle"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs/ecr"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta/field"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file supports declarative configuration, which compares a RemoteSpec with a stored remote.

// NormalizeSpec validates a spec, and gives it the form that Spec returns once it is stored. It moves a key from
// client_certificate to client_key. An error names its field (see package field).
func (r *Remotes) NormalizeSpec(s *adminv1.RemoteSpec) error {
	u, err := remote.ParseURL(s.GetUrl())
	if err != nil {
		return field.Errorf("url", "%w", err)
	}
	s.Url = u.String()
	if s.Ca, err = extractCertificates(s.GetCa()); err != nil {
		return field.Errorf("ca", "%w", err)
	}
	if err := limitsOf(&metav1.Remote{RequestsPerSecond: s.GetRequestsPerSecond()}).Validate(); err != nil {
		return field.Errorf("requests_per_second", "%w", err)
	}
	if err := limitsOf(&metav1.Remote{BytesPerSecond: s.GetBytesPerSecond()}).Validate(); err != nil {
		return field.Errorf("bytes_per_second", "%w", err)
	}
	return cmp.Or(checkUser(s.GetUser()), normalizeLogin(s), normalizeCertificate(s))
}

func normalizeLogin(s *adminv1.RemoteSpec) error {
	switch password := s.GetPassword().GetValue(); {
	case s.GetEcr() && s.GetUser()+password != "":
		return field.Errorf("ecr", "cannot be used with a user or password")
	case s.GetUser() == "" && password != "":
		return field.Errorf("password", "requires a user")
	case !s.GetEcr() && s.GetAwsRegion()+s.GetAwsRole()+s.GetAwsExternalId().GetValue() != "":
		return field.Errorf("ecr", "is required for an AWS region, role or external ID")
	case !s.GetEcr():
		return nil
	}
	resolved, err := ecr.Config{
		URL:        s.GetUrl(),
		Region:     s.GetAwsRegion(),
		Role:       s.GetAwsRole(),
		ExternalID: s.GetAwsExternalId().GetValue(),
	}.Resolve()
	if err != nil {
		return field.Errorf("ecr", "%w", err)
	}
	s.AwsRegion = resolved.Region
	return nil
}

func normalizeCertificate(s *adminv1.RemoteSpec) (err error) {
	file, keyFile := s.GetClientCertificate(), s.GetClientKey().GetValue()
	switch {
	case file == "" && keyFile != "":
		return field.Errorf("client_key", "requires a client certificate")
	case file == "":
		return nil
	case !strings.HasPrefix(s.GetUrl(), "https://"):
		return field.Errorf("client_certificate", "requires an https:// URL")
	case keyFile == "" && !strings.Contains(file, "PRIVATE KEY"): // the stored key is kept
		if s.ClientCertificate, err = extractCertificates(file); err != nil {
			return field.Errorf("client_certificate", "is truncated or damaged, or is not a PEM certificate")
		}
		return nil
	}
	keyFile = cmp.Or(keyFile, file)
	chain, _, err := parseKeyPair(file, keyFile)
	if err != nil {
		return field.Errorf("client_certificate", "%w", err)
	}
	s.ClientCertificate, s.ClientKey = string(encodeCertificates(chain...)), &adminv1.ObjectSecret{Value: &keyFile}
	return nil
}

// Spec returns the settings of a remote. Each secret is represented by its keyed hash, unless this node cannot decrypt it.
func (r *Remotes) Spec(row *metav1.Remote, hash func(purpose string, secret []byte) string) *adminv1.RemoteSpec {
	s := &adminv1.RemoteSpec{
		Url:               row.GetUrl(),
		User:              row.GetUser(),
		Ca:                row.GetCa(),
		RequestsPerSecond: row.GetRequestsPerSecond(),
		BytesPerSecond:    row.GetBytesPerSecond(),
		Shared:            row.GetShared(),
		Ecr:               row.GetEcr() != nil,
		AwsRegion:         row.GetEcr().GetRegion(),
		AwsRole:           row.GetEcr().GetRole(),
		ClientCertificate: row.GetClientCertificate().GetChain(),
	}
	secrets := map[string]**adminv1.ObjectSecret{"password": &s.Password, "client_key": &s.ClientKey, "aws_external_id": &s.AwsExternalId}
	for field, into := range secrets {
		if value, err := r.secret(row, field); err != nil {
			*into = &adminv1.ObjectSecret{Stored: true}
		} else if value != "" {
			*into = &adminv1.ObjectSecret{Stored: true, Fingerprint: hash("remote "+row.GetName()+" "+field, []byte(value))}
		}
	}
	return s
}

// HasSecret reports whether a secret field of a remote's spec has a value. It returns false if this node cannot decrypt the field.
func (r *Remotes) HasSecret(row *metav1.Remote, field, value string) bool {
	given := []byte(value)
	if field == "client_key" {
		given, _ = extractKey(value) // NormalizeSpec has validated it
	}
	stored, err := r.secret(row, field)
	return err == nil && subtle.ConstantTimeCompare([]byte(stored), given) == 1
}

// secret also returns a revoked value, so that supplying it again is no change.
func (r *Remotes) secret(row *metav1.Remote, field string) (string, error) {
	switch field {
	case "password":
		return r.decryptPassword(row)
	case "client_key":
		key, err := r.decryptClientKey(row)
		return string(key), err
	}
	return row.GetEcr().GetExternalId(), nil
}
