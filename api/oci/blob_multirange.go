package oci

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/textproto"
)

// maxRangeGap is the largest gap between two ranges, in bytes, that is read and discarded to avoid another store request.
const maxRangeGap = 1 << 20

// serveParts sends a multipart/byteranges response. Ranges are sent unmerged and in request order (RFC 9110, 15.3.7.2),
// because clients that pull parts of a layer count them.
func (b storedBlob) serveParts(parts []span) error {
	var frame bytes.Buffer // boundaries and part headers
	framing := multipart.NewWriter(&frame)
	var readers []io.Reader
	source := &rangeSource{storedBlob: b, parts: parts}
	length := int64(0)
	for i, part := range parts {
		_, err := framing.CreatePart(textproto.MIMEHeader{
			"Content-Type": {"application/octet-stream"}, "Content-Range": {b.contentRange(part)},
		})
		if err != nil {
			return fmt.Errorf("write header of part: %w", err)
		}
		length += int64(frame.Len()) + part.length
		readers = append(readers, bytes.NewReader(bytes.Clone(frame.Bytes())), &partReader{rangeSource: source, i: i, left: part.length})
		frame.Reset()
	}
	if err := framing.Close(); err != nil {
		return fmt.Errorf("write end of parts: %w", err)
	}
	length += int64(frame.Len())
	if err := source.seek(0); err != nil { // open first, while an error status can still be sent
		return err
	}
	b.w.Header().Set("Content-Type", "multipart/byteranges; boundary="+framing.Boundary())
	err := b.stream(http.StatusPartialContent, io.MultiReader(append(readers, &frame)...), length)
	if err != nil {
		err = b.diagnose(err)
	}
	return errors.Join(err, source.close())
}

func (b storedBlob) contentRange(part span) string {
	return fmt.Sprintf("bytes %d-%d/%d", part.offset, part.end()-1, b.row.GetSize())
}

// rangeSource reads ranges of a blob in sequence. Consecutive ranges that lie close together share one stream.
type rangeSource struct {
	storedBlob
	parts []span
	// in is the open stream, or nil. rest is the range that it has yet to deliver.
	in   io.ReadCloser
	rest span
}

// seek positions the source at the first byte of part i.
func (s *rangeSource) seek(i int) error {
	part := s.parts[i]
	if s.in != nil && part.offset >= s.rest.offset && part.end() <= s.rest.end() {
		gap := part.offset - s.rest.offset
		_, err := io.CopyN(io.Discard, s, gap)
		return err
	}
	if err := s.close(); err != nil {
		return err
	}
	in, err := s.open(s.coalesce(i))
	if err != nil {
		return err
	}
	s.in, s.rest = in, s.coalesce(i)
	return nil
}

// coalesce returns the range for one stream: part i and the following parts that are within maxRangeGap of each other.
func (s *rangeSource) coalesce(i int) span {
	merged := s.parts[i]
	for _, next := range s.parts[i+1:] {
		if next.offset < merged.end() || next.offset-merged.end() > maxRangeGap {
			break
		}
		merged.length = next.end() - merged.offset
	}
	return merged
}

// Read reads from the open stream.
func (s *rangeSource) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	s.rest.offset += int64(n)
	s.rest.length -= int64(n)
	return n, err
}

// verifyIfDrained returns the store's checksum error, if any, once the stream has been read to its end.
func (s *rangeSource) verifyIfDrained() error {
	if s.rest.length > 0 {
		return nil
	}
	return checksumError(s.in)
}

func (s *rangeSource) close() error {
	if s.in == nil {
		return nil
	}
	err := s.in.Close()
	s.in = nil
	if err != nil {
		return fmt.Errorf("close %s: %w", s.row.GetKey(), err)
	}
	return nil
}

// partReader reads part i of its source. A short part is an error, because the client would take the following bytes for
// its rest.
type partReader struct {
	*rangeSource
	i     int
	begun bool
	left  int64
}

func (r *partReader) Read(p []byte) (int, error) {
	if r.left == 0 {
		if err := r.verifyIfDrained(); err != nil {
			return 0, err
		}
		return 0, io.EOF
	}
	if !r.begun {
		if err := r.seek(r.i); err != nil {
			return 0, err
		}
		r.begun = true
	}
	n, err := r.rangeSource.Read(p[:min(int64(len(p)), r.left)])
	r.left -= int64(n)
	switch {
	case r.left == 0:
		return n, nil
	case errors.Is(err, io.EOF):
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}
