package cache

import (
	"encoding"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"math/rand/v2"
	"strconv"
	"strings"

	// The algorithms of digests.
	_ "crypto/sha256"
	_ "crypto/sha512"

	godigest "github.com/opencontainers/go-digest"
)

// A file is named "<algorithm>-<hex>.<size>.<chance>" and has nothing but blocks, of which only the last may be short:
//
//	bytes of the layer │ n │ state of the digest's hash after these bytes: n of 251 │ CRC-32C of all that
//
// The checksum begins with the file's name and the block's number, so a block counts only in its place. The state lets a reader
// that leaves the file go on hashing (CACHE-3), though it has hashed nothing so far. A file is whole when it is as long as its name says
// (CACHE-2). What a power cut has left of one is found by the checksums, so nothing needs a sync.
const (
	blockSize   = 128 << 10
	trailerSize = 256
	stride      = blockSize + trailerSize
)

// block is the memory for one.
type block [stride]byte

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged is a block that is not what was written.
var errDamaged = errors.New("a block has the wrong checksum")

// layout is what a file's name says.
type layout struct {
	name, digest string
	size         int64
}

// newLayout names a file that has not been there before, so that its removal meets no later one.
func newLayout(digest string, size int64) layout {
	return layout{fmt.Sprintf("%s.%d.%08x", strings.Replace(digest, ":", "-", 1), size, rand.Uint32()), digest, size}
}

// parseLayout answers false for a name that the cache does not give.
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

// length is that of the whole file.
func (l layout) length() int64 { return l.size + l.blocks()*trailerSize }

// takes is the file's share of the disk, in pages.
func (l layout) takes() int64 { return (l.length() + 4095) &^ 4095 }

// bytesOf is how many bytes of the layer block i has.
func (l layout) bytesOf(i int64) int { return int(min(blockSize, l.size-i*blockSize)) }

func (l layout) checksum(i int64, p []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(l.name), castagnoli)+uint32(i), castagnoli, p)
}

// seal writes the trailer after the bytes of block i, which h has seen last, and answers both.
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

// open checks block i, and answers its bytes and the state of the hash after them.
func (l layout) open(i int64, b *block) (bytes, state []byte, err error) {
	n := l.bytesOf(i)
	end := n + trailerSize - 4
	if binary.BigEndian.Uint32(b[end:]) != l.checksum(i, b[:end]) || n+1+int(b[n]) > end {
		return nil, nil, errDamaged
	}
	return b[:n], b[n+1:][:b[n]], nil
}

// sum is the hash of a layer so far.
type sum struct {
	hash.Hash
	digest godigest.Digest
}

// newSum goes on from a state, or begins without one. The digest must be valid.
func newSum(digest string, state []byte) (*sum, error) {
	s := &sum{godigest.Digest(digest).Algorithm().Hash(), godigest.Digest(digest)}
	if len(state) == 0 {
		return s, nil
	}
	u, ok := s.Hash.(encoding.BinaryUnmarshaler)
	if !ok {
		return nil, fmt.Errorf("the hash of %s cannot import a state", digest)
	}
	if err := u.UnmarshalBinary(state); err != nil {
		return nil, fmt.Errorf("resume the hash of %s: %w", digest, err)
	}
	return s, nil
}

func (s *sum) right() bool {
	return godigest.NewDigest(s.digest.Algorithm(), s.Hash) == s.digest
}
