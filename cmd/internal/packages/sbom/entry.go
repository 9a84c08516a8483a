package sbom

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

const (
	// maxEntryBytes limits a value that is decoded as a whole, such as a package with its nested components.
	maxEntryBytes = 4 << 20
	// maxXMLEntryBytes is lower, because attributes take ten times their size once decoded.
	maxXMLEntryBytes = 512 << 10
	// maxEntryValues limits the values in a package, because an empty component takes hundreds of bytes once decoded.
	maxEntryValues = 20_000
)

var errEntry = fmt.Errorf("%w: the limit of one entry is %d MiB (%d KiB in XML) and %d values",
	errLimit, maxEntryBytes>>20, maxXMLEntryBytes>>10, maxEntryValues)

// entryReader limits what a decoder reads for one entry. The limits are approximate, because decoders read ahead.
type entryReader struct {
	r io.Reader
	// separators has the characters of which at least one precedes each value.
	separators    string
	bytes, values int
	// ended is true if the last read found nothing but the end of the input.
	ended bool
}

// begin starts an entry that may have the given number of values.
func (e *entryReader) begin(values int) { e.bytes, e.values = maxEntryBytes, values }

func (e *entryReader) Read(b []byte) (int, error) {
	if e.bytes < 0 || e.values < 0 {
		return 0, errEntry
	}
	n, err := e.r.Read(b[:min(len(b), 4096)])
	e.ended = n == 0 && errors.Is(err, io.EOF)
	e.bytes -= n
	for _, separator := range []byte(e.separators) {
		e.values -= bytes.Count(b[:n], []byte{separator})
	}
	return n, err
}
