package api

import (
	"math/rand/v2"
	"net/http"

	"github.com/pontoon-registry/pontoon/api/redact"
)

// maxRequestID is the maximum length of a request ID in bytes. The ID is copied into every log line and Raft command
// envelope.
const maxRequestID = 128

// requestIDHeader carries the ID in requests and responses.
const requestIDHeader = "X-Request-Id"

// requestID returns the client's request ID if it is safe for logs and headers, and otherwise generates one.
func requestID(h http.Header) string {
	if id := h.Get(requestIDHeader); validRequestID(id) && !redact.Finds(id) {
		return id
	}
	// The format is that of crypto/rand.Text. The ID must be unique but is not secret, so a cheaper generator is
	// sufficient.
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
	var id [26]byte
	var bits uint64
	for i := range id {
		if i%12 == 0 {
			bits = rand.Uint64()
		}
		id[i], bits = alphabet[bits%32], bits/32
	}
	return string(id[:])
}

// validRequestID reports whether id consists of 1 to 128 letters, digits and characters from "-_.:/+=@". That covers
// UUIDs, ULIDs, W3C trace IDs and the IDs of common load balancers, and needs no escaping in a log or a header.
func validRequestID(id string) bool {
	if id == "" || len(id) > maxRequestID {
		return false
	}
	for i := range len(id) {
		c := id[i]
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		case c == '-', c == '_', c == '.', c == ':', c == '/', c == '+', c == '=', c == '@':
		default:
			return false
		}
	}
	return true
}
