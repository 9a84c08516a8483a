package oci

import (
	"strconv"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// span is a byte range of a blob.
type span struct {
	offset, length int64
}

// end returns the offset after the last byte.
func (s span) end() int64 { return s.offset + s.length }

// maxRanges limits the ranges served for one request. Podman requests at most 1,024.
const maxRanges = 1024

// rangeResult says how to respond to a Range header.
type rangeResult int

const (
	whole         rangeResult = iota // no range, another unit, or too many: serve the whole blob (RFC 9110, 14.2)
	partial                          // serve the spans
	unsatisfiable                    // respond with 416
)

// parseRanges parses a Range header for a blob of size bytes. Ranges that start past the end are dropped, and the header
// is unsatisfiable if no range remains. If there are too many ranges, or they add up to more than the blob, the whole blob
// is served, as RFC 9110 allows. A malformed byte range is unsatisfiable, so that the client cannot mistake a 200 for the
// part that it wanted.
func parseRanges(header string, size int64) ([]span, rangeResult) {
	unit, list, ok := strings.Cut(header, "=")
	if header == "" || (ok && !strings.EqualFold(strings.TrimSpace(unit), "bytes")) {
		return nil, whole
	}
	var parts []span
	left := size
	for spec := range strings.SplitSeq(list, ",") {
		spec = strings.TrimSpace(spec)
		if spec == "" {
			continue // empty list elements are ignored (RFC 9110, 5.6.1.2)
		}
		part, ok := parseRange(spec, size)
		if !ok {
			return nil, unsatisfiable
		}
		if part.length == 0 {
			continue
		}
		parts = append(parts, part)
		left -= part.length
		if left < 0 || len(parts) > maxRanges {
			return nil, whole
		}
	}
	if len(parts) == 0 {
		return nil, unsatisfiable
	}
	return parts, partial
}

// parseRange parses one range. The span is empty if it starts past the end. It returns false if spec is malformed.
func parseRange(spec string, size int64) (span, bool) {
	first, last, ok := strings.Cut(spec, "-")
	if !ok {
		return span{}, false
	}
	if first == "" {
		n, ok := parseDecimal(last)
		n = min(n, size)
		return span{size - n, n}, ok
	}
	start, ok := parseDecimal(first)
	if !ok {
		return span{}, false
	}
	end := size - 1
	if last != "" {
		if end, ok = parseDecimal(last); !ok || end < start {
			return span{}, false
		}
	}
	if start >= size {
		return span{}, true
	}
	return span{start, min(end, size-1) - start + 1}, true
}

// parseDecimal parses a string of digits. On overflow it returns the largest int64, which exceeds every size.
func parseDecimal(s string) (int64, bool) {
	if s == "" {
		return 0, false
	}
	for _, b := range []byte(s) {
		if b < '0' || b > '9' {
			return 0, false
		}
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 1<<63 - 1, true
	}
	return n, true
}

// parseContentRange parses a chunk's Content-Range: "start-end" as in the distribution specification, or "bytes
// start-end" or "bytes start-end/total" as in HTTP. The end is inclusive and must be below 2^62. ok is false if the
// header is empty.
func parseContentRange(header string) (s span, ok bool, err error) {
	if header == "" {
		return span{}, false, nil
	}
	spec := strings.TrimPrefix(strings.TrimSpace(header), "bytes ")
	spec, _, _ = strings.Cut(spec, "/")
	first, last, found := strings.Cut(strings.TrimSpace(spec), "-")
	start, ok1 := parseDecimal(first)
	end, ok2 := parseDecimal(last)
	const limit = 1 << 62
	if !found || !ok1 || !ok2 || end < start || end >= limit {
		return span{}, false, invalid(metav1.Noun_NOUN_RANGE,
			"Content-Range: got %q, expected <start>-<end>, both inclusive and start not above end", clip(header))
	}
	return span{start, end - start + 1}, true, nil
}
