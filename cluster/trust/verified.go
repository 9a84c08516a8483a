package trust

import (
	"crypto/sha256"
	"crypto/x509"
	"sync"
	"time"
)

// maxVerified limits the entries of a verifiedSet. A peer needs two.
const maxVerified = 1024

// verifiedSet holds the certificates that one CA has verified. It is safe for concurrent use.
type verifiedSet struct {
	mu  sync.Mutex // guards all
	all map[verifiedKey]bool
}

type verifiedKey struct {
	certificate [sha256.Size]byte
	usage       x509.ExtKeyUsage
}

func (s *verifiedSet) has(key verifiedKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[key]
}

func (s *verifiedSet) add(key verifiedKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil || len(s.all) >= maxVerified {
		s.all = map[verifiedKey]bool{}
	}
	s.all[key] = true
}

// verify verifies a leaf certificate. The transport repeats this for every open connection, so a known certificate is checked only
// for its validity period.
func (a *authority) verify(leaf *x509.Certificate, usage x509.ExtKeyUsage, now time.Time) error {
	key := verifiedKey{sha256.Sum256(leaf.Raw), usage}
	if a.verified.has(key) && isValidAt(leaf, now) && isValidAt(a.cert, now) {
		return nil
	}
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: a.pool, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage}}); err != nil {
		return err
	}
	a.verified.add(key)
	return nil
}

func isValidAt(c *x509.Certificate, now time.Time) bool {
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}
