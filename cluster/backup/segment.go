package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/klauspost/compress/zstd"

	"github.com/pontoon-registry/pontoon/meta"
)

// A log segment is one zstd frame with this content, in which numbers are big-endian:
//
//	"pontoon log\n"  u32 format (1)  u32 length  SegmentHeader in JSON
//	{ u64 index  u64 term  u32 length of the data + 1, 0 for an entry without any  data }   in order of index
//
// A skippable frame with the SHA-256 of the first frame follows. Any zstd tool can therefore unpack a segment, and every
// byte is covered by a checksum.

const (
	segmentMagic  = "pontoon log\n"
	segmentFormat = 1
	// maxSegment limits a segment's uncompressed size: segmentBytes of entries, one more entry of any size, and the
	// header.
	maxSegment = 16 << 20
	// segmentBytes is the target size of the entries in one segment.
	segmentBytes    = 8 << 20
	maxHeader       = 4 << 10
	entryHeaderSize = 20
	// sumFrame is the header of the skippable frame: its magic number and its length, 32, both little-endian (RFC 8878,
	// 3.1.2).
	sumFrame = "\x50\x2a\x4d\x18\x20\x00\x00\x00"
)

// SegmentHeader describes the contents of a segment.
type SegmentHeader struct {
	ClusterID   string `json:"cluster_id"`
	Incarnation uint64 `json:"incarnation"`
	Life        string `json:"life"`
	// The segment covers the index range (After, Through]. An index in that range without an entry is internal to Raft
	// and is never applied to the state.
	After   uint64 `json:"after"`
	Through uint64 `json:"through"`
	// Chain is the head of the hash chain after Through, in hexadecimal. It is empty if the head was not known.
	Chain string `json:"chain"`
	// WallTime is the timestamp of the last entry that has one, in Unix nanoseconds. It is used for display and to search
	// by time.
	WallTime int64 `json:"wall_time"`
}

// Segment is a decoded segment.
type Segment struct {
	SegmentHeader
	Entries []meta.LogEntry
}

// check rejects values that the shipper never writes.
func (s *Segment) check() error {
	chain, err := hex.DecodeString(s.Chain)
	switch {
	case s.ClusterID == "" || s.After >= s.Through || len(s.Entries) == 0:
		return errors.New("cluster id or range is out of bounds")
	case err != nil || (len(chain) != 0 && len(chain) != sha256.Size):
		return errors.New("the head of the hash chain is invalid")
	case s.Entries[len(s.Entries)-1].Index != s.Through:
		return fmt.Errorf("the last entry is not %d", s.Through)
	}
	previous := s.After
	for _, e := range s.Entries {
		if e.Index <= previous {
			return fmt.Errorf("entry %d follows %d", e.Index, previous)
		}
		previous = e.Index
	}
	return nil
}

// segmentEncoder encodes segments. It is not safe for concurrent use.
type segmentEncoder struct{ z *zstd.Encoder }

func newSegmentEncoder() (*segmentEncoder, error) {
	z, err := zstd.NewWriter(nil,
		zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedDefault), zstd.WithWindowSize(compressionWindow))
	if err != nil {
		return nil, fmt.Errorf("create compressor: %w", err)
	}
	return &segmentEncoder{z}, nil
}

// encode returns the stored form of a segment.
func (enc *segmentEncoder) encode(s *Segment) ([]byte, error) {
	if err := s.check(); err != nil {
		return nil, fmt.Errorf("encode segment %s: %w", segmentName(s.After+1, s.Through), err)
	}
	header, err := json.Marshal(s.SegmentHeader)
	if err != nil {
		return nil, fmt.Errorf("encode segment: %w", err)
	}
	out := binary.BigEndian.AppendUint32([]byte(segmentMagic), segmentFormat)
	out = append(binary.BigEndian.AppendUint32(out, uint32(len(header))), header...)
	for _, e := range s.Entries {
		out = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(out, e.Index), e.Term)
		if e.Data == nil {
			out = binary.BigEndian.AppendUint32(out, 0)
			continue
		}
		out = append(binary.BigEndian.AppendUint32(out, uint32(len(e.Data))+1), e.Data...)
	}
	if len(out) > maxSegment {
		return nil, fmt.Errorf("encode segment: %d bytes, at most %d", len(out), maxSegment)
	}
	return appendChecksum(enc.z.EncodeAll(out, nil)), nil
}

// appendChecksum appends a skippable frame with the SHA-256 of frame.
func appendChecksum(frame []byte) []byte {
	sum := sha256.Sum256(frame)
	return append(append(frame, sumFrame...), sum[:]...)
}

// decodeSegment verifies and decodes a segment. file is the name used in errors.
func decodeSegment(file string, b []byte) (*Segment, error) {
	frame, tail := b[:max(len(b)-len(sumFrame)-sha256.Size, 0)], b[max(len(b)-len(sumFrame)-sha256.Size, 0):]
	sum, ok := bytes.CutPrefix(tail, []byte(sumFrame))
	if !ok {
		return nil, fileError(file, ErrTruncated, "it has %d bytes and no checksum at its end", len(b))
	}
	if want := sha256.Sum256(frame); !bytes.Equal(sum, want[:]) {
		return nil, fileError(file, ErrAltered, "its checksum does not match")
	}
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxMemory(maxSegment))
	if err != nil {
		return nil, fmt.Errorf("create decompressor: %w", err)
	}
	defer z.Close()
	plain, err := z.DecodeAll(frame, nil)
	if err != nil {
		return nil, fileError(file, ErrAltered, "it cannot be decompressed: %v", err)
	}
	rest, ok := bytes.CutPrefix(plain, []byte(segmentMagic))
	if !ok || len(rest) < 8 {
		return nil, fileError(file, ErrAltered, "it is not a log segment")
	}
	if f := binary.BigEndian.Uint32(rest); f > segmentFormat {
		return nil, fileError(file, ErrNewerFormat, "format %d, this release reads %d", f, segmentFormat)
	}
	s, err := parseSegment(rest)
	if err == nil {
		err = s.check()
	}
	if err != nil {
		return nil, fileError(file, ErrAltered, "%v", err)
	}
	return s, nil
}

// parseSegment parses the uncompressed content after the magic string.
func parseSegment(b []byte) (*Segment, error) {
	if len(b) < 8 || binary.BigEndian.Uint32(b) != segmentFormat {
		return nil, errors.New("its header is too short or has no valid format")
	}
	n := binary.BigEndian.Uint32(b[4:])
	b = b[8:]
	if n > maxHeader || int(n) > len(b) {
		return nil, fmt.Errorf("its header has %d bytes", n)
	}
	s := &Segment{}
	if err := json.Unmarshal(b[:n], &s.SegmentHeader); err != nil {
		return nil, fmt.Errorf("its header: %w", err)
	}
	for b = b[n:]; len(b) > 0; {
		if len(b) < entryHeaderSize {
			return nil, errors.New("an entry is truncated")
		}
		e := meta.LogEntry{Index: binary.BigEndian.Uint64(b), Term: binary.BigEndian.Uint64(b[8:])}
		size := int64(binary.BigEndian.Uint32(b[16:])) - 1
		b = b[entryHeaderSize:]
		if size > int64(len(b)) {
			return nil, fmt.Errorf("entry %d is truncated", e.Index)
		}
		if size >= 0 {
			e.Data, b = b[:size:size], b[size:]
		}
		s.Entries = append(s.Entries, e)
	}
	return s, nil
}
