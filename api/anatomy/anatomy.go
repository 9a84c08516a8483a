// Package anatomy tells what an image is made of: its kind, size and platforms, its layers and what shares them, its
// configuration, and what is attached to it.
//
// It promises that the work and the answer for one image are bounded, whatever was pushed; that it reads only manifests and blobs
// which that repository has, and names no other repository that the caller may not pull from; and that a store which fails costs
// only the part that lies there. It does not judge the right to the image's own repository, verifies no signature, and believes
// the sizes that descriptors state.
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
	// maxStored is the longest configuration or manifest that is read from the store, in bytes.
	maxStored = 1 << 20
	// enough is the cost at which a Reader is spent. Having read twice as many bytes, it reads no manifest any more.
	enough = 4 << 20
	// storeTime bounds all that a Reader asks of the store: a list must not wait for one that hangs.
	storeTime = 2 * time.Second
	// listTime ends a list whose cost lies where bytes do not measure it: in pins, signatures and protections.
	listTime = 5 * time.Second
	// maxValues bounds the JSON that is decoded, by its commas: a value of two bytes takes thirty times that in memory.
	maxValues = 1 << 16
	// maxRemembered bounds the platforms that a node remembers.
	maxRemembered = 1 << 14
)

// Open opens a blob, in whichever store it is.
type Open func(context.Context, *metav1.Blob) (io.ReadCloser, error)

// Source makes Readers. It is safe for concurrent use.
type Source struct {
	open Open

	// mu guards platforms, which has what configurations say, by their digests.
	mu        sync.Mutex
	platforms map[meta.Digest]platform
}

// NewSource takes a nil open for a store that gives nothing.
func NewSource(open Open) *Source {
	return &Source{open: open, platforms: map[meta.Digest]platform{}}
}

func (s *Source) recall(config meta.Digest) (platform, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.platforms[config]
	return p, ok
}

func (s *Source) remember(config meta.Digest, p platform) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.platforms) >= maxRemembered {
		clear(s.platforms)
	}
	s.platforms[config] = p.short()
}

// Reader reads the images of one repository for one call. It is for one goroutine, and valid as long as its View.
type Reader struct {
	source     *Source
	v          *meta.View
	repository string
	began      time.Time
	// patience is what is left of storeTime.
	patience time.Duration
	// read is how many bytes of manifests were read, and cost what all outlines have cost, in such bytes.
	read, cost int64
	seen       map[meta.Digest]*manifest
	// unplaced are the images whose platform is still to be read, by their configurations.
	unplaced map[meta.Digest][]*adminv1.Platform
	// err is the first failure of the View.
	err error
}

// Reader begins a call.
func (s *Source) Reader(v *meta.View, repository string) *Reader {
	return &Reader{
		source: s, v: v, repository: repository, began: time.Now(), patience: storeTime,
		seen: map[meta.Digest]*manifest{}, unplaced: map[meta.Digest][]*adminv1.Platform{},
	}
}

// Spent says that a list has cost enough, and should end.
func (r *Reader) Spent() bool { return r.cost >= enough || time.Since(r.began) >= listTime }

// ok says whether a lookup has found its row, and keeps a failure.
func (r *Reader) ok(err error) bool {
	if err != nil && r.err == nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		r.err = err
	}
	return err == nil
}

// patiently gives fn the time that is left for the store.
func (r *Reader) patiently(ctx context.Context, fn func(context.Context)) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, r.patience)
	defer cancel()
	fn(ctx)
	r.patience -= time.Since(began)
}

// stored decodes a blob of the repository. Its error ends a sentence for the caller.
func (r *Reader) stored(ctx context.Context, d meta.Digest, into any) error {
	blob, err := r.v.Blob(r.repository, d)
	if !r.ok(err) {
		return errors.New("the repository does not have it")
	}
	r.patiently(ctx, func(ctx context.Context) { err = r.source.fetch(ctx, d, blob, into) })
	return err
}

var (
	// errStore stands for all that a store says, which may name its buckets and paths.
	errStore     = errors.New("the object store did not return it: try again, or ask the registry's operator")
	errMalformed = errors.New("it is not valid JSON for its media type")
)

func (s *Source) fetch(ctx context.Context, d meta.Digest, blob *metav1.Blob, into any) error {
	if blob.GetSize() > maxStored {
		return fmt.Errorf("it has %d bytes, and at most %d are read", blob.GetSize(), maxStored)
	}
	if s.open == nil || ctx.Err() != nil {
		return errStore
	}
	in, err := s.open(ctx, blob)
	if err != nil {
		return errStore
	}
	defer func() { _ = in.Close() }() // all is read, and checked below
	body := make([]byte, blob.GetSize())
	if _, err := io.ReadFull(in, body); err != nil {
		return errStore
	}
	if want := godigest.Digest(d.String()); want.Algorithm().FromBytes(body) != want {
		return errors.New("the object store returned content with another digest: the operator should run `pontoon gc verify`")
	}
	return decode(body, into)
}

// decode passes over fields of another type than was expected: the rest is still worth showing.
func decode(body []byte, into any) error {
	if bytes.Count(body, []byte(",")) > maxValues {
		return fmt.Errorf("it has more than %d values, and no more are read", maxValues)
	}
	err := json.Unmarshal(body, into)
	if mistyped, ok := errors.AsType[*json.UnmarshalTypeError](err); err == nil || ok && mistyped.Field != "" {
		return nil
	}
	return errMalformed
}
