package grant

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"slices"
)

// A layer is transferred as two stripes: its even chunks and its odd chunks. The response for a stripe is a sequence of frames:
//
//	MarkChunk │ the chunk's bytes │ the first 4 bytes of the public key │ a node's signature of the layer, the index and the bytes
//	MarkWaiting
//
// Peers relay frames unchanged, so each chunk can be verified on arrival, whichever peer sent it. Agents and nodes of different
// releases exchange frames, so this format and the chunk sizes must not change.
const (
	// Stripes is the number of stripes. Chunk i belongs to stripe i % Stripes.
	Stripes = 2
	// MarkWaiting is the frame that a peer sends while it waits for the next chunk itself.
	MarkWaiting byte = 0
	// MarkChunk starts the frame of a chunk.
	MarkChunk byte = 1
	// SignatureSize is the length of a chunk's signature, including the prefix of its key.
	SignatureSize = keyPrefixSize + ed25519.SignatureSize
	keyPrefixSize = 4

	// Each hop delays a layer by one chunk, so small layers have small chunks.
	minChunk, maxChunk = 32 << 10, 512 << 10
	targetChunks       = 256
)

// Layer identifies a layer and defines its chunks.
type Layer struct {
	Digest string
	Size   int64
}

// ChunkSize returns the size of every chunk except the last. It is a power of two.
func (l Layer) ChunkSize() int64 {
	return 1 << (bits.Len64(uint64(min(max(l.Size/targetChunks, minChunk), maxChunk))) - 1)
}

// Chunks returns the number of chunks.
func (l Layer) Chunks() int64 { return (l.Size + l.ChunkSize() - 1) / l.ChunkSize() }

// Frame is the transfer format of one chunk.
type Frame []byte

// NewFrame returns the frame of chunk i, with its data and signature yet to be filled in.
func (l Layer) NewFrame(i int64) Frame { return l.ReuseFrame(nil, i) }

// ReuseFrame is like NewFrame, but uses the memory of old if that is large enough.
func (l Layer) ReuseFrame(old Frame, i int64) Frame {
	size := int(1 + min(l.ChunkSize(), l.Size-i*l.ChunkSize()) + SignatureSize)
	f := slices.Grow(old[:0], size)[:size]
	f[0] = MarkChunk
	return f
}

// Data returns the chunk's bytes.
func (f Frame) Data() []byte { return f[1 : len(f)-SignatureSize] }

// Signature returns the chunk's signature.
func (f Frame) Signature() []byte { return f[len(f)-SignatureSize:] }

func (l Layer) message(i int64, f Frame) []byte {
	sum := sha256.Sum256(f.Data())
	content := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(sum[:], uint64(l.Size)), uint64(i))
	return Kind("chunk").message(append(content, l.Digest...))
}

// SignChunk fills in the signature of chunk i.
func (s *Signer) SignChunk(l Layer, i int64, f Frame) {
	keys := s.keys()
	copy(f.Signature(), keys.public[0][:keyPrefixSize])
	copy(f.Signature()[keyPrefixSize:], ed25519.Sign(keys.private, l.message(i, f)))
}

// ErrUnknownKey means that a chunk names another key, as it does after a rotation of the cluster secret.
var ErrUnknownKey = errors.New("it is signed with a cluster secret that is new or was removed")

// HasKeyOf reports whether a chunk's signature names one of the keys.
func (k Keys) HasKeyOf(signature []byte) bool {
	return slices.ContainsFunc(k, func(key []byte) bool { return bytes.HasPrefix(key, signature[:keyPrefixSize]) })
}

// VerifyChunk returns an error that wraps ErrSignature or ErrUnknownKey unless f is chunk i of the layer.
func (k Keys) VerifyChunk(l Layer, i int64, f Frame) error {
	if !k.HasKeyOf(f.Signature()) {
		return fmt.Errorf("verify chunk %d: %w", i, ErrUnknownKey)
	}
	if !k.signed(l.message(i, f), f.Signature()[keyPrefixSize:]) {
		return fmt.Errorf("verify chunk %d: %w", i, ErrSignature)
	}
	return nil
}
