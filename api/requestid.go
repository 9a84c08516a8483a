package api

import (
	"math/rand/v2"
	"net/http"

	"github.com/pontoon-registry/pontoon/api/redact"
)

// maxRequestID bounds a request id in bytes: it goes into every log line and command envelope.
const maxRequestID = 128

// requestIDHeader carries the id in both directions.
const requestIDHeader = "X-Request-Id"

// requestID answers the id that the client chose, if it is fit for logs and headers, else a new one.
func requestID(h http.Header) string {
	if id := h.Get(requestIDHeader); validRequestID(id) && !redact.Finds(id) {
		return id
	}
	// As crypto/rand.Text, but without asking the kernel: an id must be unique, and is no secret.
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

// validRequestID: 1 to 128 letters, digits and - _ . : / + = @, which covers UUIDs, ULIDs, W3C trace
// ids and what the large balancers send, and nothing that a log or a header would have to escape.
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
