package pkgindex

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/packages/sbom"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// readAhead is the number of documents that are opened at once, to hide the store's latency. Only one is parsed at a time.
	readAhead = 8
	// readTimeout limits the time for one document, once it is its turn.
	readTimeout = 2 * time.Minute
	// maxFailures is the number of consecutive failures after which a round reads no more from a store.
	maxFailures = 3
	// largeDocument is the size in bytes from which the parser may need as much memory as the writer.
	largeDocument = 16 << 20
)

// update makes the rows of some manifests agree with the current metadata.
func (j *job) update(ctx context.Context, names []meta.ManifestName) error {
	if err := j.open(); err != nil {
		return err
	}
	names = sortedNames(slices.Clone(names))
	images, unread := map[meta.ManifestName]imageSources{}, map[meta.Digest]*metav1.Blob{}
	for _, name := range names {
		var found imageSources
		err := j.view(ctx, func(v *meta.View) (err error) {
			found, err = sourcesOf(v, name)
			return err
		})
		if err := cmp.Or(err, j.rest(ctx)); err != nil {
			return err
		}
		if found.isImage {
			images[name] = found
		}
		for _, source := range found.all {
			if source.Blob != nil && j.w.document(source).id == 0 {
				unread[source.Digest] = source.Blob
			}
		}
	}
	if err := j.readDocuments(ctx, unread); err != nil {
		return err
	}
	if err := j.addReports(ctx, images); err != nil {
		return err
	}
	for _, name := range names {
		var row []byte
		if sources, isImage := images[name]; isImage {
			row = j.w.imageRow(sources.all)
		}
		j.w.setImage(name, row)
	}
	return j.w.commit(ctx)
}

// addReports adds the source at placeReport to the images that need it, and commits its document.
func (j *job) addReports(ctx context.Context, images map[meta.ManifestName]imageSources) error {
	added := map[meta.Digest]bool{}
	for name, sources := range images {
		sources = j.w.withReport(sources)
		images[name] = sources
		for _, source := range sources.all {
			if source.Place != placeReport || added[source.Digest] || j.w.document(source).id != 0 {
				continue
			}
			added[source.Digest] = true
			if err := j.w.addDocument(ctx, source.Digest, sbom.Document{Packages: sources.reported}, ""); err != nil {
				return err
			}
		}
	}
	return j.w.commit(ctx)
}

func (j *job) storeIsDown() bool {
	for _, n := range j.failures {
		if n >= maxFailures {
			return true
		}
	}
	return false
}

// readDocuments indexes and commits the blobs that can be read. Their order is random, so that some failing blobs cannot keep
// the others from being read.
func (j *job) readDocuments(ctx context.Context, unread map[meta.Digest]*metav1.Blob) (err error) {
	if len(unread) > 0 {
		err = j.cfg.CheckSpace()
	}
	var queue []*download
	finishFirst := func() {
		if err == nil && j.failures[queue[0].blob.GetStore()] < maxFailures {
			err = j.readDocument(ctx, queue[0])
		}
		queue[0].close()
		queue = queue[1:]
	}
	for d, blob := range unread {
		switch {
		case err != nil:
		case blob.GetSize() > sbom.MaxSize:
			tooLarge := fmt.Errorf("the document is too large: it has %d bytes, and the limit is %d MiB", blob.GetSize(), sbom.MaxSize>>20)
			err = j.reject(ctx, d, tooLarge)
		case j.failures[blob.GetStore()] < maxFailures:
			queue = append(queue, j.startDownload(ctx, d, blob))
		}
		if len(queue) == readAhead {
			finishFirst()
		}
	}
	for len(queue) > 0 {
		finishFirst()
	}
	if err != nil {
		return err
	}
	return j.w.commit(ctx)
}

func (j *job) reject(ctx context.Context, d meta.Digest, reason error) error {
	j.rejected.Add(1)
	return j.w.addDocument(ctx, d, sbom.Document{}, meta.Line(reason.Error(), 300))
}

// readDocument indexes a blob. If the blob cannot be read, it sets j.readErr and returns nil.
func (j *job) readDocument(ctx context.Context, d *download) error {
	if err := j.rest(ctx); err != nil {
		return err
	}
	if d.blob.GetSize() > largeDocument {
		if err := j.w.releaseMemory(ctx); err != nil {
			return err
		}
	}
	health.Allow(ctx, readTimeout)
	parsed, invalid, err := d.parse()
	if err != nil {
		if !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, blobs.ErrCorrupt) {
			j.failures[d.blob.GetStore()]++
		}
		j.readErr = health.Advise(fmt.Errorf("read the SBOM %s: %w", d.digest, err),
			"see `pontoon storage status`; package searches are incomplete until the SBOM can be read or is deleted; "+
				"to replace a scanner's package list, scan the image again")
		return ctx.Err()
	}
	delete(j.failures, d.blob.GetStore())
	if invalid != nil {
		return j.reject(ctx, d.digest, invalid)
	}
	j.documents.Add(1)
	return j.w.addDocument(ctx, d.digest, parsed, "")
}

// download is a blob that is being opened or read.
type download struct {
	digest meta.Digest
	blob   *metav1.Blob
	cancel context.CancelFunc
	// opened is closed once body or err is set.
	opened chan struct{}
	body   io.ReadCloser
	err    error
}

func (j *job) startDownload(ctx context.Context, name meta.Digest, blob *metav1.Blob) *download {
	ctx, cancel := context.WithCancel(ctx)
	d := &download{digest: name, blob: blob, cancel: cancel, opened: make(chan struct{})}
	go func() {
		defer close(d.opened)
		body, err := j.cfg.Open(ctx, blob, 0)
		d.err = err
		if err == nil {
			d.body = body
		}
	}()
	return d
}

func (d *download) close() {
	d.cancel()
	<-d.opened
	if d.body != nil {
		d.body.Close()
	}
}

// Read repeats its first error, so that parse can tell an error of the store from one of the parser.
func (d *download) Read(b []byte) (n int, _ error) {
	if d.err == nil {
		n, d.err = d.body.Read(b)
	}
	return n, d.err
}

// parse verifies the digest, because a damaged copy must not be recorded as an invalid document.
func (d *download) parse() (parsed sbom.Document, invalid, err error) {
	defer time.AfterFunc(readTimeout, d.cancel).Stop()
	<-d.opened
	verifier := digest.Digest(d.digest.String()).Verifier()
	content := bufio.NewReaderSize(io.TeeReader(io.LimitReader(d, sbom.MaxSize), verifier), 32<<10)
	parsed, invalid = sbom.Parse(content)
	_, err = io.Copy(io.Discard, content)
	if err == nil && !verifier.Verified() {
		err = blobs.ErrCorrupt
	}
	return parsed, invalid, err
}
