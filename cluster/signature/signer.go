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
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Signer is somebody whose signatures count, ready to verify. Safe for concurrent use.
type Signer struct {
	name string
	id   []byte
	kind
}

// kind is one way to know a signer.
type kind interface {
	// vouch answers an error if the signature is not the signer's.
	vouch(context.Context, *signed) (proof, error)
}

// proof is a signature of a signer.
type proof struct {
	identity string
	// keys are the id of the key that made it, then those of the authorities above; said is what that key has signed.
	keys [][]byte
	said []byte
	// until is when it may end; zero: never.
	until   time.Time
	expired bool
	remark  string
}

func (p proof) ended(at time.Time) proof {
	p.expired, p.until, p.remark = true, time.Time{}, "it or its certificate ended at "+at.UTC().Format(time.RFC3339)
	return p
}

// errStranger is of a signature that has nothing to do with a signer, so that there is no more to say.
var errStranger = errors.New("is of no signer in the policy")

// early is the error of a signature that will count later.
type early struct{ from time.Time }

func (e early) Error() string {
	return "has a certificate that begins only at " + e.from.UTC().Format(time.RFC3339)
}

// Check says why a signer could verify nothing, for who sets one. It refuses a private key in any field, and never repeats it.
func Check(s *metav1.Signer) error {
	_, err := read(s)
	return err
}

// NewSigner prepares a signer. One that Check refuses vouches for nothing and says why, so that the others of its policy go on.
func NewSigner(s *metav1.Signer) *Signer {
	k, err := read(s)
	if err != nil {
		k = broken{err}
	}
	return &Signer{s.GetName(), meta.SignerID(s), k}
}

type broken struct{ why error }

func (b broken) vouch(context.Context, *signed) (proof, error) {
	return proof{}, fmt.Errorf("cannot be verified, since this release refuses the signer: %w", b.why)
}

func read(s *metav1.Signer) (_ kind, err error) {
	defer survive(&err)
	if all, err := proto.Marshal(s); err != nil {
		return nil, errors.New("has text that is not UTF-8: save the file as UTF-8")
	} else if bytes.Contains(all, []byte("PRIVATE KEY")) {
		return nil, errPrivate
	}
	switch s := s.GetKind().(type) {
	case *metav1.Signer_Key:
		all, err := readKeys(s.Key.GetPem())
		if err != nil {
			return nil, fmt.Errorf("key: %w", err)
		}
		return all, nil
	case *metav1.Signer_Certificate:
		return readCertified(s.Certificate)
	case *metav1.Signer_Keyless:
		return readKeyless(s.Keyless)
	case *metav1.Signer_Notation:
		return readNotary(s.Notation)
	}
	return nil, errors.New("has no type, expected a key, a certificate, keyless or notation")
}

// survive turns the panic of a library into an error (SIGNATURE-5). It must be deferred itself.
func survive(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("made a library panic: %v", p)
	}
}

// subject is whom a certificate must name.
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
	if _, err := regexp.Compile(pattern); err != nil { // alone, or "a)|(b" would leave the group below
		return subject{}, fmt.Errorf("subject pattern: is not a valid regular expression (use .* to match any text): %w", err)
	}
	whole, err := regexp.Compile(`^(?:` + pattern + `)$`)
	if err != nil {
		return subject{}, fmt.Errorf("subject pattern: %w", err)
	}
	return subject{pattern: whole}, nil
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
