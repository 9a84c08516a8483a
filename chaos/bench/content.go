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
	// blockSize is no multiple of any part or page, so bytes from a wrong place are other bytes.
	blockSize = 1<<20 + 13
	ownSize   = 16
)

// Layer is bytes that cost a client next to nothing to send and to check: one block of noise over and over, and an end of its own.
type Layer struct {
	Size   int64
	Digest string
	block  []byte
	before hash.Cloner // has seen all but the end
	end    [ownSize]byte
}

// NewLayer makes a layer of at least 16 bytes, which takes the time to hash it once.
func NewLayer(size int64) (*Layer, error) {
	sum, ok := sha256.New().(hash.Cloner)
	if !ok {
		return nil, errors.New("make a layer: the hash cannot be cloned")
	}
	l := &Layer{Size: size, block: make([]byte, min(size, blockSize)), before: sum}
	rand.Read(l.block)
	if _, err := io.CopyN(sum, l.Reader(), size-ownSize); err != nil {
		return nil, fmt.Errorf("make a layer: %w", err)
	}
	return l.Another()
}

// Another is a layer of the same size that nobody has seen. It takes no time.
func (l *Layer) Another() (*Layer, error) {
	other := *l
	rand.Read(other.end[:])
	sum, err := l.before.Clone()
	if err != nil {
		return nil, fmt.Errorf("make a layer: %w", err)
	}
	sum.Write(other.end[:])
	other.Digest = fmt.Sprintf("sha256:%x", sum.Sum(nil))
	return &other, nil
}

// Reader gives all bytes.
func (l *Layer) Reader() *io.SectionReader { return io.NewSectionReader(l, 0, l.Size) }

// ReadAt is io.ReaderAt's.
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

// at is some of the bytes from an offset on; none at the end.
func (l *Layer) at(offset int64) []byte {
	left := l.Size - ownSize - offset
	if left <= 0 {
		return l.end[min(-left, ownSize):]
	}
	rest := l.block[offset%int64(len(l.block)):]
	return rest[:min(int64(len(rest)), left)]
}

// check reads to the end, and demands these bytes of the layer and no more. It takes a *[]byte from the pool.
func (l *Layer) check(from io.Reader, offset, length int64, buffers *sync.Pool) error {
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	for end := offset + length; ; {
		n, err := from.Read(*buffer)
		for got := (*buffer)[:n]; len(got) > 0; {
			want := l.at(offset)
			same := min(len(want), len(got))
			if same == 0 || !bytes.Equal(want[:same], got[:same]) {
				return fmt.Errorf("read %s: other bytes after %d", l.Digest, offset)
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

// configOf is the config of an image of one layer.
func configOf(l *Layer) []byte {
	return fmt.Appendf(nil, `{"architecture":"amd64","os":"linux","rootfs":{"type":"layers","diff_ids":[%q]}}`, l.Digest)
}

// manifestOf is the manifest of that image; a note gives it a size.
func manifestOf(l *Layer, note string) []byte {
	return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"config":{%s},"layers":[{"mediaType":%q,"digest":%q,"size":%d}],"annotations":{"note":%q}}`,
		mediaManifest, describe(mediaConfig, configOf(l)), mediaLayer, l.Digest, l.Size, note)
}

// indexOf is an index with these descriptors, and further fields.
func indexOf(descriptors, more string) []byte {
	return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"manifests":[%s]%s}`, mediaIndex, descriptors, more)
}

// describe is the fields of a descriptor.
func describe(mediaType string, content []byte) string {
	return fmt.Sprintf(`"mediaType":%q,"digest":%q,"size":%d`, mediaType, digestOf(content), len(content))
}
