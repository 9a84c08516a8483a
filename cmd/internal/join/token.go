// Package join implements join tokens, with which a new host fetches the configuration and the cluster secret from a node.
//
// The host connects to the cluster port with transport.JoinProtocol, sends one JSON request and receives one JSON response.
//
// # Guarantees
//
//   - The host sends a token only to a server that proves that it has the cluster secret.
//   - A node sends the configuration only after the cluster has committed that the token belongs to this host.
//   - A request without a valid token writes nothing to the Raft log.
//   - A token gives access only to the cluster secrets that its creator had. Neither a token from before a rotation, nor one that a
//     holder of the old secret writes to the Raft log, reveals the new secret.
//
// # Non-guarantees
//
//   - A host that has received the secret can start any number of nodes. Only a rotation of the secret excludes it.
package join

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster/trust"
)

const (
	tokenPrefix = "pontoonjoin"
	// The secret of a token consists of random bytes and their MAC.
	randomBytes, macBytes = 16, 16
	secretBytes           = randomBytes + macBytes
)

var tokenEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// Token is a join token.
type Token struct {
	secret [secretBytes]byte
	ca     trust.CAPin
	// Address is the cluster address of the node that created the token. Every other node accepts the token too.
	Address string
}

// NewToken returns a random token that gives access to the given cluster secrets.
func NewToken(ca trust.CAPin, address string, clusterSecrets []string) Token {
	t := Token{ca: ca, Address: address}
	rand.Read(t.secret[:randomBytes]) // never fails
	copy(t.secret[randomBytes:], t.mac(clusterSecrets))
	return t
}

// mac ignores the order of the secrets, which differs between nodes during a rotation.
func (t Token) mac(clusterSecrets []string) []byte {
	key := strings.Join(slices.Sorted(slices.Values(clusterSecrets)), "\n")
	h := hmac.New(sha256.New, []byte(key))
	h.Write(append([]byte(tokenPrefix), t.secret[:randomBytes]...))
	return h.Sum(nil)[:macBytes]
}

// isFor reports whether the token was created with exactly these cluster secrets.
func (t Token) isFor(clusterSecrets []string) bool {
	return len(clusterSecrets) > 0 && hmac.Equal(t.secret[randomBytes:], t.mac(clusterSecrets))
}

// Encode returns the token as one word. Its checksum detects a token that was copied incompletely.
func (t Token) Encode() string {
	body := slices.Concat(t.secret[:], t.ca[:], []byte(t.Address))
	return tokenPrefix + tokenEncoding.EncodeToString(binary.BigEndian.AppendUint32(body, crc32.ChecksumIEEE(body)))
}

// ParseToken parses a token, and ignores white space. Its errors do not quote the text.
func ParseToken(text string) (t Token, err error) {
	text = strings.Join(strings.Fields(text), "")
	encoded, ok := strings.CutPrefix(text, tokenPrefix)
	if !ok {
		return t, errors.New("expected a join token, which begins with " + tokenPrefix + ": run `pontoon cluster token create` on a node")
	}
	const addressAt = secretBytes + len(t.ca)
	raw, err := tokenEncoding.DecodeString(encoded)
	if err == nil && len(raw) > addressAt+crc32.Size {
		t = Token{[secretBytes]byte(raw), trust.CAPin(raw[secretBytes:]), string(raw[addressAt : len(raw)-crc32.Size])}
	}
	if t.Address == "" || t.Encode() != text {
		return Token{}, errors.New("the join token is incomplete or was altered: copy it again")
	}
	return t, nil
}
