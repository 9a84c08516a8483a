package cache

import (
	"encoding"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"

	// The algorithms of digests.
	_ "crypto/sha256"
	_ "crypto/sha512"

	godigest "github.com/opencontainers/go-digest"
)

// A cache file is named "<algorithm>-<hex>.<size>.<random>" and consists of blocks, of which only the last may be short:
//
//	layer bytes │ n (1 byte) │ digest hash state after these bytes (n of 251 bytes) │ CRC-32C of the preceding fields
//
// The checksum is seeded with the file name and block number, so a block is valid only in its own position. The hash
// state lets a reader that falls back to the source continue verifying the digest (CACHE-3) without having hashed the
// earlier blocks. A file is complete when its length matches the size in its name (CACHE-2). The checksums detect damage
// from a power failure, so files are never synced. The random part starts with resumableMark if the fill may be resumed.
const (
	blockSize   = 128 << 10
	trailerSize = 256
	stride      = blockSize + trailerSize
)

// block is a buffer for one block, including its trailer.
type block [stride]byte

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged means that a block failed verification.
var errDamaged = errors.New("a block has the wrong checksum")

// layout holds the information in a cache file's name.
type layout struct {
	name, digest string
	size         int64
}

// newLayout returns a layout with a new random name, so that a delayed removal cannot delete a later file of the same
// layer.
func newLayout(digest string, size int64) layout {
	return layout{fmt.Sprintf("%s.%d.%08x", strings.Replace(digest, ":", "-", 1), size, rand.Uint32()), digest, size}
}

// resumableMark is not a hex digit, so the files of arrivals never have it, whichever release wrote them. The unverified
// bytes of an arrival must not become part of a cache entry (CACHE-8).
const resumableMark = "r"

// newFillLayout is like newLayout, but marks the file of a large layer as resumable.
func newFillLayout(digest string, size int64) layout {
	l := newLayout(digest, size)
	if random := len(l.name) - 8; size >= largeFill {
		l.name = l.name[:random] + resumableMark + l.name[random+1:]
	}
	return l
}

// isResumable reports whether the file is kept when its fill is interrupted.
func (l layout) isResumable() bool { return strings.HasPrefix(filepath.Ext(l.name), "."+resumableMark) }

// parseLayout parses a file name. It returns false if the name is not that of a cache file.
func parseLayout(name string) (layout, bool) {
	parts := strings.Split(name, ".")
	if len(parts) != 3 || len(parts[2]) != 8 {
		return layout{}, false
	}
	digest := strings.Replace(parts[0], "-", ":", 1)
	size, err := strconv.ParseInt(parts[1], 10, 62)
	return layout{name, digest, size}, err == nil && size > 0 && godigest.Digest(digest).Validate() == nil
}

func (l layout) blocks() int64 { return (l.size + blockSize - 1) / blockSize }

// length returns the length of the complete file.
func (l layout) length() int64 { return l.size + l.blocks()*trailerSize }

// lengthOf returns the length of the blocks from first to before end, including their trailers.
func (l layout) lengthOf(first, end int64) int64 { return min(end*stride, l.length()) - first*stride }

// diskUsage returns the file's length, rounded up to whole pages.
func (l layout) diskUsage() int64 { return (l.length() + 4095) &^ 4095 }

// bytesOf returns the number of layer bytes in block i.
func (l layout) bytesOf(i int64) int { return int(min(blockSize, l.size-i*blockSize)) }

func (l layout) checksum(i int64, p []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(l.name), castagnoli)+uint32(i), castagnoli, p)
}

// seal appends the trailer to block i and returns the complete block. h must have hashed all bytes up to the end of the
// block.
func (l layout) seal(i int64, b *block, h hash.Hash) ([]byte, error) {
	all := b[:l.bytesOf(i)+trailerSize]
	trailer := all[l.bytesOf(i) : len(all)-4]
	m, ok := h.(encoding.BinaryMarshaler)
	if !ok {
		return nil, fmt.Errorf("the hash of %s cannot export its state", l.digest)
	}
	state, err := m.MarshalBinary()
	if err != nil {
		return nil, fmt.Errorf("save the state of the hash: %w", err)
	}
	clear(trailer)
	trailer[0] = byte(copy(trailer[1:], state))
	binary.BigEndian.PutUint32(all[len(all)-4:], l.checksum(i, all[:len(all)-4]))
	return all, nil
}

// unseal verifies block i and returns its layer bytes and the hash state after them.
func (l layout) unseal(i int64, b *block) (bytes, state []byte, err error) {
	n := l.bytesOf(i)
	end := n + trailerSize - 4
	if binary.BigEndian.Uint32(b[end:]) != l.checksum(i, b[:end]) || n+1+int(b[n]) > end {
		return nil, nil, errDamaged
	}
	return b[:n], b[n+1:][:b[n]], nil
}

// digester is the running hash of a layer.
type digester struct {
	hash.Hash
	digest godigest.Digest
}

// newDigester returns a digester that resumes from state, or starts afresh if state is empty. digest must be valid.
func newDigester(digest string, state []byte) (*digester, error) {
	d := &digester{godigest.Digest(digest).Algorithm().Hash(), godigest.Digest(digest)}
	if len(state) == 0 {
		return d, nil
	}
	u, ok := d.Hash.(encoding.BinaryUnmarshaler)
	if !ok {
		return nil, fmt.Errorf("the hash of %s cannot import a state", digest)
	}
	if err := u.UnmarshalBinary(state); err != nil {
		return nil, fmt.Errorf("resume the hash of %s: %w", digest, err)
	}
	return d, nil
}

func (d *digester) matches() bool {
	return godigest.NewDigest(d.digest.Algorithm(), d.Hash) == d.digest
}
