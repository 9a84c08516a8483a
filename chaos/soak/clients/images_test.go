package clients

import (
	"archive/tar"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// putStream stores the output of write as a blob, without buffering it in memory.
func putStream(l *clienttools.Layout, mediaType string, write func(io.Writer) error) harness.Descriptor {
	l.T.Helper()
	file, err := os.CreateTemp(l.Dir, "blob-")
	if err != nil {
		l.T.Fatal(err)
	}
	defer file.Close()
	sum := sha256.New()
	if err := write(io.MultiWriter(file, sum)); err != nil {
		l.T.Fatal(err)
	}
	size, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		l.T.Fatal(err)
	}
	d := harness.Descriptor{MediaType: mediaType, Digest: "sha256:" + hex.EncodeToString(sum.Sum(nil)), Size: size}
	if err := os.Rename(file.Name(), filepath.Join(l.Dir, clienttools.BlobFile(d.Digest))); err != nil {
		l.T.Fatal(err)
	}
	return d
}

// linkBlobs hard-links all blobs of another layout into l.
func linkBlobs(l *clienttools.Layout, other *clienttools.Layout) {
	l.T.Helper()
	blobs, err := filepath.Glob(filepath.Join(other.Dir, "blobs", "sha256", "*"))
	if err != nil {
		l.T.Fatal(err)
	}
	for _, blob := range blobs {
		if err := os.Link(blob, filepath.Join(l.Dir, "blobs", "sha256", filepath.Base(blob))); err != nil {
			l.T.Fatal(err)
		}
	}
}

// testImages are the images that real clients push and pull.
type testImages struct {
	debian *clienttools.Layout // a Debian root filesystem split into layers
	multi  *clienttools.Layout // an index: Debian for amd64, a small image for arm64
	giant  *clienttools.Layout // one layer over 1 GiB; only with LONG=1
}

func newTestImages(t testing.TB) testImages {
	t.Helper()
	const layers = 3
	p := testImages{debian: clienttools.NewLayout(t), multi: clienttools.NewLayout(t)}
	debian := debianImage(p.debian, debianRoot(t), layers)
	p.debian.SetRoot(debian)

	linkBlobs(p.multi, p.debian)
	small := harness.TarOf(t, "hello", harness.RandomBytes("hello", 100_000))
	arm := p.multi.PutImage("arm64", []harness.Descriptor{p.multi.Put(harness.MediaLayer, small)}, []string{harness.DigestOf(small)})
	index := p.multi.Put(harness.MediaIndex, harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{debian, arm}}.Encode())
	p.multi.SetRoot(index)

	if harness.Long {
		p.giant = clienttools.NewLayout(t)
		const size = 1<<30 + 12345
		layer := putStream(p.giant, harness.MediaLayer, func(w io.Writer) error {
			return harness.WriteTar(w, "giant", size, io.LimitReader(harness.RandomReader("giant"), size))
		})
		p.giant.SetRoot(p.giant.PutImage("amd64", []harness.Descriptor{layer}, []string{layer.Digest}))
	}
	return p
}

// debianRoot returns the path of a tarball of a Debian root filesystem, which is built once and cached per user.
func debianRoot(t testing.TB) string {
	t.Helper()
	return clienttools.DebianRootFS(t, "minbase")
}

// debianImage splits the tarball into layers of about equal size. It omits device nodes, because unpacking them needs
// privileges that tests may lack.
func debianImage(l *clienttools.Layout, tarball string, layers int) harness.Descriptor {
	l.T.Helper()
	file, err := os.Open(tarball)
	if err != nil {
		l.T.Fatal(err)
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		l.T.Fatal(err)
	}
	in := tar.NewReader(file)
	var descriptors []harness.Descriptor
	var diffs []string
	for i := range layers {
		diff := sha256.New()
		end := errors.New("not at the end")
		descriptors = append(descriptors, putStream(l, harness.MediaLayerGz, func(w io.Writer) error {
			packed, err := gzip.NewWriterLevel(w, gzip.BestSpeed)
			if err != nil {
				return err
			}
			limit := info.Size() / int64(layers)
			if i == layers-1 {
				limit = info.Size()
			}
			if end = copyEntries(io.MultiWriter(packed, diff), in, limit); end != nil && !errors.Is(end, io.EOF) {
				return end
			}
			return packed.Close()
		}))
		diffs = append(diffs, "sha256:"+hex.EncodeToString(diff.Sum(nil)))
	}
	return l.PutImage("amd64", descriptors, diffs)
}

// copyEntries writes a tar of the next entries, up to about limit bytes.
func copyEntries(w io.Writer, in *tar.Reader, limit int64) error {
	out := tar.NewWriter(w)
	defer out.Close()
	for written := int64(0); written < limit; {
		header, err := in.Next()
		if err != nil {
			return err
		}
		if header.Typeflag == tar.TypeChar || header.Typeflag == tar.TypeBlock {
			continue
		}
		if err := out.WriteHeader(header); err != nil {
			return err
		}
		n, err := io.Copy(out, in)
		if err != nil {
			return err
		}
		written += n + 512
	}
	return nil
}

func TestRealImageLayoutsAreComplete(t *testing.T) {
	t.Parallel()
	p := newTestImages(t)
	for name, l := range map[string]*clienttools.Layout{"debian": p.debian, "multi": p.multi} {
		contents, err := l.Contents()
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if len(contents) < 5 {
			t.Errorf("%s references only %d blobs and manifests", name, len(contents))
		}
	}
	root, err := p.debian.Root()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(p.debian.Dir, clienttools.BlobFile(root.Digest)), []byte("{}"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := p.debian.Contents(); err == nil {
		t.Error("a modified manifest was not detected")
	}
}
