// Package anatomy inspects images for the admin API. It reports an image's kind, size and platforms, its layers and the
// other images that share them, its configuration, and its referrers.
//
// # Guarantees
//
//   - The work and the response size for one image are bounded, regardless of what was pushed.
//   - Only manifests and blobs that belong to the image's repository are read.
//   - Another repository is named only if the caller may pull from it.
//   - If the object store fails, only the information that comes from the store is missing.
//
// # Non-guarantees
//
//   - The package does not authorize access to the image's own repository.
//   - Signatures are not verified, and the sizes in descriptors are trusted.
package anatomy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxBlobBytes is the size of the largest configuration or manifest that is read from the object store.
	maxBlobBytes = 1 << 20
	// costBudget is the cost, in bytes, at which Spent returns true. A Reader that has read twice that many bytes of
	// manifests reads no more of them.
	costBudget = 4 << 20
	// storeTimeout limits the total time that a Reader waits for the object store, so that a hanging store does not block
	// a listing.
	storeTimeout = 2 * time.Second
	// listTimeout ends a listing whose cost is not measured in bytes, such as lookups of pins, signatures and tag
	// protections.
	listTimeout = 5 * time.Second
	// maxValues limits the number of JSON values in a document, estimated from its commas. A two-byte value takes thirty
	// times as much memory once it is decoded.
	maxValues = 1 << 16
	// maxCachedPlatforms limits the size of the platform cache.
	maxCachedPlatforms = 1 << 14
)

// Open opens a blob in the store that holds it.
type Open func(context.Context, *metav1.Blob) (io.ReadCloser, error)

// Source creates Readers and holds the cache that they share. It is safe for concurrent use.
type Source struct {
	open Open

	// mu guards platforms, which caches the platform of image configurations by their digest.
	mu        sync.Mutex
	platforms map[meta.Digest]platform
}

// NewSource returns a Source that reads blobs with open. If open is nil, every read from the store fails.
func NewSource(open Open) *Source {
	return &Source{open: open, platforms: map[meta.Digest]platform{}}
}

func (s *Source) cachedPlatform(config meta.Digest) (platform, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.platforms[config]
	return p, ok
}

func (s *Source) cachePlatform(config meta.Digest, p platform) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.platforms) >= maxCachedPlatforms {
		clear(s.platforms)
	}
	s.platforms[config] = p.truncated()
}

// Reader inspects the images of one repository for one API call. It is valid only as long as its View, and it is not safe
// for concurrent use.
type Reader struct {
	source     *Source
	view       *meta.View
	repository string
	began      time.Time
	// storeTimeLeft is the unused part of storeTimeout.
	storeTimeLeft time.Duration
	// bytesRead counts the bytes of the manifests that were read. cost is the estimated cost of all outlines, also in
	// bytes.
	bytesRead, cost int64
	manifests       map[meta.Digest]*manifest
	// unresolved holds the platforms that Place has yet to fill in, by the digest of the image configuration.
	unresolved map[meta.Digest][]*adminv1.Platform
	// err is the first error from the View, other than "not found".
	err error
}

// Reader returns a Reader for the images of repository in v.
func (s *Source) Reader(v *meta.View, repository string) *Reader {
	return &Reader{
		source: s, view: v, repository: repository, began: time.Now(), storeTimeLeft: storeTimeout,
		manifests: map[meta.Digest]*manifest{}, unresolved: map[meta.Digest][]*adminv1.Platform{},
	}
}

// Spent reports whether the Reader has used up its budget of work or time. A listing should then end its page.
func (r *Reader) Spent() bool { return r.cost >= costBudget || time.Since(r.began) >= listTimeout }

// found reports whether a lookup succeeded. It records the first error other than "not found" in r.err.
func (r *Reader) found(err error) bool {
	if err != nil && r.err == nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		r.err = err
	}
	return err == nil
}

// withStoreTimeout calls fn with the remaining time for the store as its timeout, and deducts the time that fn takes.
func (r *Reader) withStoreTimeout(ctx context.Context, fn func(context.Context)) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, r.storeTimeLeft)
	defer cancel()
	fn(ctx)
	r.storeTimeLeft -= time.Since(began)
}

// readBlob decodes a JSON blob of the repository. Its error message is shown to the user as the end of a sentence.
func (r *Reader) readBlob(ctx context.Context, d meta.Digest, dst any) error {
	blob, err := r.view.Blob(r.repository, d)
	if !r.found(err) {
		return errors.New("the repository does not have it")
	}
	r.withStoreTimeout(ctx, func(ctx context.Context) { err = r.source.fetch(ctx, d, blob, dst) })
	return err
}

var (
	// errStore replaces all errors from the store, because they may reveal bucket names and paths.
	errStore     = errors.New("the object store did not return it: try again, or ask the registry's operator")
	errMalformed = errors.New("it is not valid JSON for its media type")
)

func (s *Source) fetch(ctx context.Context, d meta.Digest, blob *metav1.Blob, dst any) error {
	if blob.GetSize() > maxBlobBytes {
		return fmt.Errorf("it has %d bytes, and at most %d are read", blob.GetSize(), maxBlobBytes)
	}
	if s.open == nil || ctx.Err() != nil {
		return errStore
	}
	in, err := s.open(ctx, blob)
	if err != nil {
		return errStore
	}
	defer func() { _ = in.Close() }() // the digest is verified below, so a close error does not matter
	body := make([]byte, blob.GetSize())
	if _, err := io.ReadFull(in, body); err != nil {
		return errStore
	}
	if want := godigest.Digest(d.String()); want.Algorithm().FromBytes(body) != want {
		return errors.New("the object store returned content with another digest: the operator should run `pontoon gc verify`")
	}
	return decode(body, dst)
}

// decode unmarshals JSON. It ignores fields with an unexpected type, because the other fields are still worth showing.
func decode(body []byte, dst any) error {
	if bytes.Count(body, []byte(",")) > maxValues {
		return fmt.Errorf("it has more than %d values, and no more are read", maxValues)
	}
	err := json.Unmarshal(body, dst)
	if mistyped, ok := errors.AsType[*json.UnmarshalTypeError](err); err == nil || (ok && mistyped.Field != "") {
		return nil
	}
	return errMalformed
}
