package adopt

import (
	"context"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxCachedObjects limits the objects that a pass caches. Objects that it has already imported are found in the metadata.
const maxCachedObjects = 100_000

// object is a blob in the old store. Its size is requested only when a new manifest needs it, because listing all blobs
// would make the final pass as slow as the first.
type object struct {
	// once guards the initialization of row and err.
	once sync.Once
	row  *metav1.AdoptBlob
	err  error
	// counted is true once the report includes the object, or if Pontoon already had it.
	counted atomic.Bool
}

// objectCache holds the objects that a pass has used recently.
type objectCache struct {
	mu  sync.Mutex // guards all
	all map[meta.Digest]*object
}

func (s *objectCache) get(d meta.Digest) *object {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[d] == nil {
		if s.all == nil || len(s.all) >= maxCachedObjects {
			s.all = map[meta.Digest]*object{}
		}
		s.all[d] = &object{}
	}
	return s.all[d]
}

// findBlobs locates the blobs of a manifest. It returns a skipError if a required blob is unusable.
func (r *repository) findBlobs(ctx context.Context, m *manifest) error {
	for i, d := range slices.Concat(m.facts.Blobs, m.facts.Optional) {
		o, err := r.findBlob(ctx, d, m.sizes[d])
		switch skip, err := classifyError(ctx, err); {
		case err != nil:
			return err
		case skip == nil:
			m.objects = append(m.objects, o)
		case i < len(m.facts.Blobs) && !r.settings.GetSparseImages():
			return skipf(skip.kind, "its blob %s: %s", d, skip.reason)
		}
	}
	return nil
}

func (r *repository) findBlob(ctx context.Context, d meta.Digest, size int64) (*object, error) {
	key, err := r.locate(ctx, inLayers, d, r.layers[d])
	if err != nil {
		return nil, err
	}
	o := r.objects.get(d)
	o.once.Do(func() {
		o.row = &metav1.AdoptBlob{Digest: d.Bytes(), Key: key}
		o.err = r.determineSize(ctx, o, size)
	})
	return o, o.err
}

// determineSize finds the size of an object. Distribution does not check the sizes in manifests, so if the two differ
// either may be wrong, and the digest decides (ADOPT-3).
func (p *pass) determineSize(ctx context.Context, o *object, declared int64) error {
	d, key := meta.Digest(o.row.GetDigest()), o.row.GetKey()
	var known *metav1.Blob
	err := p.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		known, err = v.BlobLocation(d)
		return err
	})
	o.counted.Store(err == nil)
	if err == nil && known.GetSize() == declared {
		o.row.Size = declared
		return nil
	}
	return p.read(ctx, func() (err error) {
		o.row.Size, err = p.store.source.Stat(ctx, key)
		if err != nil || (o.row.GetSize() == declared && declared > 0) {
			return err
		}
		content, err := p.store.source.Open(ctx, key, 0, o.row.GetSize())
		if err != nil {
			return err
		}
		defer content.Close()
		sum := digest.Digest(d.String()).Verifier()
		if _, err := io.Copy(sum, content); err != nil || sum.Verified() {
			return truncatedAsTransient(err)
		}
		return skipf(noteDamaged, "its object does not match its digest: it has %d bytes, expected %d", o.row.GetSize(), declared)
	})
}
