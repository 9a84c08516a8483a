package transfer

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Manifest is one as it is stored. MediaType may be empty where a Source does not know it.
type Manifest struct {
	Digest    meta.Digest
	MediaType string
	Body      []byte
}

// Reader is what both sides can tell. All methods of both sides must be safe for concurrent use and end by themselves when nobody
// answers. Their errors are sorted by Absent and Passing.
type Reader interface {
	// Resolve answers where a tag points.
	Resolve(ctx context.Context, repository, tag string) (meta.Digest, error)
	// Manifest reads one of at most meta.MaxManifest bytes.
	Manifest(ctx context.Context, repository string, d meta.Digest) (Manifest, error)
}

// Source is where images come from.
type Source interface {
	Reader
	// Referrers lists the manifests that have this subject; none is no error.
	Referrers(ctx context.Context, repository string, subject meta.Digest) ([]meta.Digest, error)
	// OpenBlob reads from offset to the end; ctx bounds the stream too. One that breaks off must not end with io.EOF.
	OpenBlob(ctx context.Context, repository string, d meta.Digest, offset int64) (io.ReadCloser, error)
}

// Tag is a tag to be written. Was is where it pointed when the copy began, empty if nowhere: the condition of the write.
type Tag struct {
	Name string
	Was  meta.Digest
	// Pushed is the tag's original push time, or nil. See Config.PushTime.
	Pushed *metav1.PushTime
}

// Target is where images go.
type Target interface {
	Reader
	HasBlob(ctx context.Context, repository string, d meta.Digest) (bool, error)
	// MountBlob says whether the blob could be taken from another repository; from any, if from is empty.
	MountBlob(ctx context.Context, repository string, d meta.Digest, from string) (bool, error)
	// PutBlob stores size bytes, and nothing if content ends with an error.
	PutBlob(ctx context.Context, repository string, d meta.Digest, size int64, content io.Reader) error
	// PutManifest stores a manifest under its digest, and sets the tag if that has a name.
	PutManifest(ctx context.Context, repository string, m Manifest, tag Tag) error
}

// Config says from where to where. Source and Target are required.
type Config struct {
	Source Source
	Target Target
	// Parallel is how many blobs travel at once, over all calls of Copy. Default: 4.
	Parallel int
	// Patience is how long a step is tried again after an error that may pass. Default: not at all.
	Patience time.Duration
	// Dry writes nothing and reads no layer: a Result counts what would be written.
	Dry bool
	// Sent is told of bytes of layers as they travel, from many goroutines. May be nil.
	Sent func(bytes int64)
	// PushTime returns the push time to send with an image's own tag. The Target has all that m names by then. May be nil.
	PushTime func(ctx context.Context, im Image, m Manifest) (*metav1.PushTime, error)
}

// Image is one thing to copy. It needs Tag or Digest.
type Image struct {
	// From and To are repositories, of the Source and of the Target.
	From, To string
	// Tag is resolved at the Source unless Digest is given, and is set at the Target, as ToTag if that is given.
	Tag, ToTag string
	Digest     meta.Digest
	// Overwrite moves tags that point elsewhere at the Target. Without it the image's tag ends the copy with ErrDiffers before
	// anything travels, and one of cosign's is left with a note.
	Overwrite bool
}

// Result counts what a copy has written, also one that failed.
type Result struct {
	// Digest is that of the image; Was where its tag pointed at the Target, empty if nowhere.
	Digest, Was meta.Digest
	// Blobs were sent, with so many Bytes; Mounted ones were not. Tags counts cosign's too.
	Manifests, Blobs, Mounted, Tags int
	Bytes                           int64
	// Notes are sentences on what belongs to the image and was left out; at most maxNotes.
	Notes []string
}

// Changed says whether anything was written.
func (r Result) Changed() bool { return r.Manifests+r.Blobs+r.Mounted+r.Tags > 0 }

// Bounds of one image.
const (
	// maxDepth is how far indexes and referrers may be nested. Each level holds one manifest in memory.
	maxDepth = 16
	// maxManifests counts children and referrers together.
	maxManifests = 10_000
	maxNotes     = 10
)

// Copier copies images. It may live long, and is safe for concurrent use: callers bound how many images they copy at once.
type Copier struct {
	config Config
	slots  chan struct{}
	turns  turns
	places places
}

// New makes a Copier.
func New(c Config) *Copier {
	c.Parallel = cmp.Or(max(c.Parallel, 0), 4)
	if c.Sent == nil {
		c.Sent = func(int64) {}
	}
	return &Copier{config: c, slots: make(chan struct{}, c.Parallel)}
}

// Copy makes the Target have the image, with all that is attached to it or to its children. Called again it writes nothing.
// Besides the errors of the two sides it answers those of this package, remote.ErrCorrupt for content that is not what its digest
// says, and the refusals of meta.ParseManifest.
func (c *Copier) Copy(ctx context.Context, im Image) (Result, error) {
	j := &imageCopy{Copier: c, Image: im, seen: map[meta.Digest]bool{}}
	err := j.run(ctx)
	return j.result, err
}
