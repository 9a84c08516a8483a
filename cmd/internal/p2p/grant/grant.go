// Package grant signs and verifies the permissions and the layer chunks that nodes give to agents. Nodes derive Ed25519 keys
// from the cluster secrets. Agents receive only the public keys, so they can verify but not sign.
//
// # Guarantees
//
//   - A grant is valid only as the kind that it was signed as, and only in the cluster that signed it.
//   - A chunk is valid only at its own position in its own layer.
//
// # Non-guarantees
//
//   - A grant cannot be revoked before it expires, except by removing the cluster secret.
//   - A valid chunk is what a node read from the store. Only the layer's digest shows that the store is intact.
package grant

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

// Kind is the purpose of a grant. It is part of the signed message.
type Kind string

// The kinds of grant.
const (
	// Ticket shows that the registry has authorized a client of one agent to pull one layer.
	Ticket Kind = "ticket"
	// Pass shows a peer that an enrolled agent has a ticket for a layer.
	Pass Kind = "pass"
	// Credential identifies an enrolled agent to the nodes.
	Credential Kind = "credential"
)

const (
	// ShortLifetime is how long a ticket can start a pull, and how long a pass can open a connection.
	ShortLifetime = time.Minute
	// CredentialLifetime is how long an agent stays enrolled without logging in again.
	CredentialLifetime = time.Hour

	maxTokenLength = 2048
)

// DownloadLifetime returns how long the nodes accept a ticket for the download that it started: five minutes, and one second
// for each MiB, but at most six hours.
func DownloadLifetime(size int64) time.Duration {
	return 5*time.Minute + time.Duration(min(size>>20, 6*3600-300))*time.Second
}

// ErrSignature means that no known key has signed a grant or a chunk.
var ErrSignature = errors.New("the signature is invalid")

// AgentID returns the ID of the agent that has the private half of key.
func AgentID(key ed25519.PublicKey) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:16])
}

// IsAgentID reports whether id has the format that AgentID returns.
func IsAgentID(id string) bool {
	raw, err := hex.DecodeString(id)
	return err == nil && len(raw) == 16 && hex.EncodeToString(raw) == id
}

// Signer signs with the key of the first cluster secret. It is safe for concurrent use.
type Signer struct {
	secrets func() [][]byte
	derived atomic.Pointer[derivedKeys]
}

type derivedKeys struct {
	secrets [][]byte
	private ed25519.PrivateKey
	public  Keys
}

// NewSigner returns a Signer. secrets returns at least one random key that all nodes share, and its result may change.
func NewSigner(secrets func() [][]byte) *Signer { return &Signer{secrets: secrets} }

func (s *Signer) keys() *derivedKeys {
	secrets := s.secrets()
	if d := s.derived.Load(); d != nil && slices.EqualFunc(d.secrets, secrets, hmac.Equal) {
		return d
	}
	d := &derivedKeys{secrets: secrets}
	for i, secret := range secrets {
		mac := hmac.New(sha256.New, secret)
		mac.Write([]byte("pontoon agent grants ed25519 v1"))
		key := ed25519.NewKeyFromSeed(mac.Sum(nil))
		if i == 0 {
			d.private = key
		}
		d.public = append(d.public, key[ed25519.SeedSize:])
	}
	s.derived.Store(d)
	return d
}

// Keys returns the public keys of all cluster secrets.
func (s *Signer) Keys() Keys { return s.keys().public }

// Sign returns g as a token that is safe in URLs and headers. It fails if g contains invalid UTF-8.
func (s *Signer) Sign(kind Kind, g *agentv1.Grant) (string, error) {
	content, err := proto.Marshal(g)
	if err != nil {
		return "", fmt.Errorf("sign a %s: %w", kind, err)
	}
	signature := ed25519.Sign(s.keys().private, kind.message(content))
	return base64.RawURLEncoding.EncodeToString(append(signature, content...)), nil
}

func (k Kind) message(content []byte) []byte {
	return append([]byte("pontoon "+k+" v1\x00"), content...)
}

// Keys holds a cluster's Ed25519 public keys.
type Keys [][]byte

func (k Keys) signed(message, signature []byte) bool {
	return slices.ContainsFunc(k, func(key []byte) bool {
		return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, message, signature)
	})
}

// Verify returns the content of a token that is valid at the time now.
func (k Keys) Verify(kind Kind, token string, now time.Time) (*agentv1.Grant, error) {
	return k.verify(kind, token, now, func(int64) time.Duration {
		if kind == Credential {
			return CredentialLifetime
		}
		return ShortLifetime
	})
}

// VerifyDownload is like Verify for a ticket, but applies DownloadLifetime.
func (k Keys) VerifyDownload(ticket string, now time.Time) (*agentv1.Grant, error) {
	return k.verify(Ticket, ticket, now, DownloadLifetime)
}

// VerifyHolder is like VerifyDownload, but also accepts the ticket for the time during which the layer is relayed afterwards.
// The result must not authorize a read.
func (k Keys) VerifyHolder(ticket string, now time.Time, relayed time.Duration) (*agentv1.Grant, error) {
	return k.verify(Ticket, ticket, now, func(size int64) time.Duration { return DownloadLifetime(size) + relayed })
}

func (k Keys) verify(kind Kind, token string, now time.Time, lifetime func(size int64) time.Duration) (*agentv1.Grant, error) {
	raw, err := base64.RawURLEncoding.Strict().DecodeString(token[:min(len(token), maxTokenLength)])
	if err != nil || len(raw) < ed25519.SignatureSize || len(token) > maxTokenLength {
		return nil, fmt.Errorf("the %s is missing or malformed", kind)
	}
	signature, content := raw[:ed25519.SignatureSize], raw[ed25519.SignatureSize:]
	if !k.signed(kind.message(content), signature) {
		return nil, fmt.Errorf("verify the %s: %w", kind, ErrSignature)
	}
	g := new(agentv1.Grant)
	if err := proto.Unmarshal(content, g); err != nil {
		return nil, fmt.Errorf("read the %s: %w", kind, err)
	}
	if end := time.Unix(g.GetIssued(), 0).Add(lifetime(g.GetSize())); now.After(end) {
		return nil, fmt.Errorf("the %s expired at %s", kind, end.UTC().Format(time.RFC3339))
	}
	return g, nil
}
