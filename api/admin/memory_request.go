package admin

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxDecodingCost limits the estimated memory of one decoded request, in bytes. 16 MiB of empty objects would take gigabytes.
	maxDecodingCost = 320 << 20
	// envelopeBytes is the size of the flags and the length that precede a message in gRPC and in streams.
	envelopeBytes = 5
	// gzipMagic starts a compressed message, but no valid JSON or protobuf message.
	gzipMagic = "\x1f\x8b"
)

// bufferRequest reads a request, and reserves the memory for decoding it. It returns a copy of r whose body is in memory.
func bufferRequest(
	w http.ResponseWriter, r *http.Request, memory *budget.Reservation, input protoreflect.MessageDescriptor, maxBytes int64,
) (*http.Request, error) {
	body, err := readMessage(memory.Body(w, r, r.Body), maxBytes)
	if err != nil {
		return nil, err
	}
	message, isJSON, err := extractMessage(r, body)
	if err != nil {
		return nil, err
	}
	if bytes.HasPrefix(message, []byte(gzipMagic)) {
		plain, err := gzip.NewReader(bytes.NewReader(message))
		if err != nil {
			return nil, invalid(metav1.Noun_NOUN_UNSPECIFIED, "decompress the request: %v", err)
		}
		message, err = readMessage(memory.Reader(r.Context(), plain, nil), maxBytes)
		if err != nil {
			return nil, err
		}
	}
	var cost int64
	if isJSON {
		cost = budget.JSONCost(message)
	} else {
		cost = budget.ProtoCost(message, input)
	}
	if cost > maxDecodingCost {
		return nil, meta.Refuse(metav1.Kind_KIND_TOO_LARGE, metav1.Noun_NOUN_SIZE,
			"the request has too many values: decoding it needs about %d MiB, and the limit is %d MiB; divide it into several requests",
			cost>>20, maxDecodingCost>>20)
	}
	buffered := *r
	if len(body) > 0 {
		buffered.Body = io.NopCloser(bytes.NewReader(body))
	}
	return &buffered, memory.Grow(r.Context(), cost)
}

// readMessage reads a message of at most maxBytes, with or without an envelope. Its errors have the codes that Connect uses.
func readMessage(in io.Reader, maxBytes int64) ([]byte, error) {
	message, err := io.ReadAll(io.LimitReader(in, maxBytes+envelopeBytes+1))
	switch {
	case errors.Is(err, budget.ErrExhausted):
		return nil, err
	case err != nil:
		return nil, invalid(metav1.Noun_NOUN_UNSPECIFIED, "read the request: %v", err)
	case int64(len(message)) > maxBytes+envelopeBytes:
		return nil, connect.NewError(connect.CodeResourceExhausted, fmt.Errorf("the request is larger than %d bytes", maxBytes))
	}
	return message, nil
}

// extractMessage returns the message of a request in the Connect, gRPC or gRPC-Web protocol. It may be compressed.
func extractMessage(r *http.Request, body []byte) (message []byte, isJSON bool, err error) {
	if r.Method == http.MethodGet {
		query := r.URL.Query()
		message = []byte(query.Get("message"))
		if query.Get("base64") == "1" {
			message, err = base64.RawURLEncoding.DecodeString(strings.TrimRight(query.Get("message"), "="))
		}
		if err != nil {
			return nil, false, invalid(metav1.Noun_NOUN_UNSPECIFIED, "decode the parameter message: %v", err)
		}
		return message, strings.Contains(query.Get("encoding"), "json"), nil
	}
	contentType := strings.ToLower(r.Header.Get("Content-Type"))
	isJSON = strings.Contains(contentType, "json")
	hasEnvelope := strings.HasPrefix(contentType, "application/grpc") || strings.HasPrefix(contentType, "application/connect+")
	if !hasEnvelope || len(body) < envelopeBytes {
		return body, isJSON, nil
	}
	message = body[envelopeBytes:]
	if int64(binary.BigEndian.Uint32(body[1:])) != int64(len(message)) { // Connect would decode a second message before rejecting it
		return nil, false, invalid(metav1.Noun_NOUN_UNSPECIFIED, "read the request: expected exactly one message")
	}
	return message, isJSON, nil
}
