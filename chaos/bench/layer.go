package bench

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"sync"
)

const (
	// blockSize is not a multiple of any part or page size, so data from a wrong offset is detected.
	blockSize  = 1<<20 + 13
	suffixSize = 16
)

// Layer is test data that is cheap to send and verify: one repeated random block, followed by a unique suffix.
type Layer struct {
	Size       int64
	Digest     string
	block      []byte
	prefixHash hash.Cloner // hash state of everything before the suffix
	suffix     [suffixSize]byte
}

// NewLayer returns a layer of the given size, which must be at least 16 bytes. It hashes the whole layer once.
func NewLayer(size int64) (*Layer, error) {
	sum, ok := sha256.New().(hash.Cloner)
	if !ok {
		return nil, errors.New("make a layer: the hash cannot be cloned")
	}
	l := &Layer{Size: size, block: make([]byte, min(size, blockSize)), prefixHash: sum}
	rand.Read(l.block)
	if _, err := io.CopyN(sum, l.Reader(), size-suffixSize); err != nil {
		return nil, fmt.Errorf("make a layer: %w", err)
	}
	return l.Another()
}

// Another returns a new, unique layer of the same size. It hashes only the suffix, so it is fast.
func (l *Layer) Another() (*Layer, error) {
	other := *l
	rand.Read(other.suffix[:])
	sum, err := l.prefixHash.Clone()
	if err != nil {
		return nil, fmt.Errorf("make a layer: %w", err)
	}
	sum.Write(other.suffix[:])
	other.Digest = fmt.Sprintf("sha256:%x", sum.Sum(nil))
	return &other, nil
}

// Reader returns a reader for the layer's content.
func (l *Layer) Reader() *io.SectionReader { return io.NewSectionReader(l, 0, l.Size) }

// ReadAt implements io.ReaderAt.
func (l *Layer) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) {
		next := l.at(offset + int64(n))
		if len(next) == 0 {
			return n, io.EOF
		}
		n += copy(p[n:], next)
	}
	return n, nil
}

// at returns some of the bytes that start at offset, or none at the end of the layer.
func (l *Layer) at(offset int64) []byte {
	left := l.Size - suffixSize - offset
	if left <= 0 {
		return l.suffix[min(-left, suffixSize):]
	}
	rest := l.block[offset%int64(len(l.block)):]
	return rest[:min(int64(len(rest)), left)]
}

// check reads to EOF and verifies that the data is exactly the given range of the layer. The pool must hold *[]byte
// values.
func (l *Layer) check(from io.Reader, offset, length int64, buffers *sync.Pool) error {
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	for end := offset + length; ; {
		n, err := from.Read(*buffer)
		for got := (*buffer)[:n]; len(got) > 0; {
			want := l.at(offset)
			same := min(len(want), len(got))
			if same == 0 || !bytes.Equal(want[:same], got[:same]) {
				return fmt.Errorf("read %s: wrong content after offset %d", l.Digest, offset)
			}
			got, offset = got[same:], offset+int64(same)
		}
		switch {
		case errors.Is(err, io.EOF) && offset == end:
			return nil
		case err != nil:
			return fmt.Errorf("read %s: at %d of %d: %w", l.Digest, offset, end, err)
		}
	}
}

const (
	mediaManifest = "application/vnd.oci.image.manifest.v1+json"
	mediaIndex    = "application/vnd.oci.image.index.v1+json"
	mediaConfig   = "application/vnd.oci.image.config.v1+json"
	mediaLayer    = "application/vnd.oci.image.layer.v1.tar"
)

func digestOf(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

// configOf returns the configuration of a single-layer image.
func configOf(l *Layer) []byte {
	return fmt.Appendf(nil, `{"architecture":"amd64","os":"linux","rootfs":{"type":"layers","diff_ids":[%q]}}`, l.Digest)
}

// manifestOf returns the manifest of a single-layer image. The note annotation pads its size.
func manifestOf(l *Layer, note string) []byte {
	return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"config":{%s},"layers":[{"mediaType":%q,"digest":%q,"size":%d}],"annotations":{"note":%q}}`,
		mediaManifest, describe(mediaConfig, configOf(l)), mediaLayer, l.Digest, l.Size, note)
}

// indexOf returns an image index with the given descriptors and additional JSON fields.
func indexOf(descriptors, more string) []byte {
	return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"manifests":[%s]%s}`, mediaIndex, descriptors, more)
}

// describe returns the JSON fields of a descriptor for content.
func describe(mediaType string, content []byte) string {
	return fmt.Sprintf(`"mediaType":%q,"digest":%q,"size":%d`, mediaType, digestOf(content), len(content))
}
