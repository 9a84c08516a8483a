package signature

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Signer is a trusted signer, prepared for verification. It is safe for concurrent use.
type Signer struct {
	name string
	id   []byte
	signerVerifier
}

// signerVerifier verifies signatures for one type of signer.
type signerVerifier interface {
	// verify returns an error if the signer did not make the signature.
	verify(context.Context, *parsedSignature) (match, error)
}

// match describes a signature that a signer made.
type match struct {
	identity string
	// keys holds the ID of the signing key, followed by those of the issuing authorities. payload is the signed content.
	keys    [][]byte
	payload []byte
	// until is the time at which the signature may expire, or zero for never.
	until   time.Time
	expired bool
	remark  string
}

func (m match) expiredAt(at time.Time) match {
	m.expired, m.until, m.remark = true, time.Time{}, "it or its certificate ended at "+at.UTC().Format(time.RFC3339)
	return m
}

// errUnknownSigner means that a signature is unrelated to a signer, so there is no more specific reason to report.
var errUnknownSigner = errors.New("is of no signer in the policy")

// notYetValidError is the error for a signature whose certificate is not valid yet.
type notYetValidError struct{ from time.Time }

func (e notYetValidError) Error() string {
	return "has a certificate that begins only at " + e.from.UTC().Format(time.RFC3339)
}

// Check validates a signer's configuration. It rejects a private key in any field, and never quotes it.
func Check(s *metav1.Signer) error {
	_, err := newSignerVerifier(s)
	return err
}

// NewSigner prepares a signer for verification. If Check would reject s, the signer fails every signature with that
// reason, so that the other signers of its policy keep working.
func NewSigner(s *metav1.Signer) *Signer {
	k, err := newSignerVerifier(s)
	if err != nil {
		k = invalidSigner{err}
	}
	return &Signer{s.GetName(), meta.SignerID(s), k}
}

type invalidSigner struct{ err error }

func (s invalidSigner) verify(context.Context, *parsedSignature) (match, error) {
	return match{}, fmt.Errorf("cannot be verified, since this release rejects the signer: %w", s.err)
}

func newSignerVerifier(s *metav1.Signer) (_ signerVerifier, err error) {
	defer recoverPanic(&err)
	if all, err := proto.Marshal(s); err != nil {
		return nil, errors.New("has text that is not UTF-8: save the file as UTF-8")
	} else if bytes.Contains(all, []byte("PRIVATE KEY")) {
		return nil, errPrivateKey
	}
	switch s := s.GetKind().(type) {
	case *metav1.Signer_Key:
		all, err := readKeys(s.Key.GetPem())
		if err != nil {
			return nil, field.Errorf("key", "%w", err)
		}
		return all, nil
	case *metav1.Signer_Certificate:
		return newCertificateVerifier(s.Certificate)
	case *metav1.Signer_Keyless:
		return newKeylessVerifier(s.Keyless)
	case *metav1.Signer_Notation:
		return newNotationVerifier(s.Notation)
	}
	return nil, errors.New("has no type, expected a key, a certificate, keyless or notation")
}

// recoverPanic turns a panic in a library into an error (SIGNATURE-5). It must be deferred directly.
func recoverPanic(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("made a library panic: %v", p)
	}
}

// subject is the identity that a certificate must name.
type subject struct {
	exact   string
	pattern *regexp.Regexp
}

func readSubject(exact, pattern string) (subject, error) {
	exact, pattern = strings.TrimSpace(exact), strings.TrimSpace(pattern)
	switch {
	case (exact == "") == (pattern == ""):
		return subject{}, errors.New("subject: give either a subject or a pattern, because a CA issues certificates to many subjects")
	case exact != "":
		return subject{exact: exact}, nil
	}
	if _, err := regexp.Compile(pattern); err != nil { // Compile it alone first, or "a)|(b" would escape the group below.
		return subject{}, fmt.Errorf("subject pattern: is not a valid regular expression (use .* to match any text): %w", err)
	}
	anchored, err := regexp.Compile(`^(?:` + pattern + `)$`)
	if err != nil {
		return subject{}, fmt.Errorf("subject pattern: %w", err)
	}
	return subject{pattern: anchored}, nil
}

func (s subject) matches(name string) bool {
	if s.pattern != nil {
		return s.pattern.MatchString(name)
	}
	return name == s.exact
}

func (s subject) String() string {
	if s.pattern != nil {
		return "a match of " + s.pattern.String()
	}
	return fmt.Sprintf("%q", s.exact)
}
