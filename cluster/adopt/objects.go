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

// remembered bounds the objects that a pass keeps in mind. Those that it has written, the ledger knows.
const remembered = 100_000

// object is a blob of the old store. Its length is asked for when a new manifest needs it: a listing of all blobs would
// take the last pass as long as the first.
type object struct {
	// examined sets row or err.
	examined sync.Once
	row      *metav1.AdoptBlob
	err      error
	// counted is true once the report has it, or if it was known here.
	counted atomic.Bool
}

// objects are those that a pass has met lately.
type objects struct {
	mu  sync.Mutex // guards all
	all map[meta.Digest]*object
}

func (s *objects) get(d meta.Digest) *object {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[d] == nil {
		if s.all == nil || len(s.all) >= remembered {
			s.all = map[meta.Digest]*object{}
		}
		s.all[d] = &object{}
	}
	return s.all[d]
}

// findBlobs finds the objects of a manifest, and answers the flaw of one that it cannot do without.
func (r *repository) findBlobs(ctx context.Context, m *manifest) error {
	for i, d := range slices.Concat(m.facts.Blobs, m.facts.Optional) {
		o, err := r.findBlob(ctx, d, m.sizes[d.String()])
		switch f, err := flawOf(ctx, err); {
		case err != nil:
			return err
		case f == nil:
			m.objects = append(m.objects, o)
		case i < len(m.facts.Blobs) && !r.settings.GetSparseImages():
			return flawed(f.kind, "its blob %s: %s", d, f.reason)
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
	o.examined.Do(func() {
		o.row = &metav1.AdoptBlob{Digest: d.Bytes(), Key: key}
		o.err = r.examine(ctx, o, size)
	})
	return o, o.err
}

// examine finds the length of an object. Distribution does not compare it with what manifests say, so where the two differ
// either may be wrong, and the digest decides (ADOPT-3).
func (p *pass) examine(ctx context.Context, o *object, said int64) error {
	d, key := meta.Digest(o.row.GetDigest()), o.row.GetKey()
	var known *metav1.Blob
	err := p.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		known, err = v.BlobLocation(d)
		return err
	})
	if o.counted.Store(err == nil); err == nil && known.GetSize() == said {
		o.row.Size = said
		return nil
	}
	return p.read(ctx, func() (err error) {
		if o.row.Size, err = p.store.source.Stat(ctx, key); err != nil || o.row.GetSize() == said && said > 0 {
			return err
		}
		content, err := p.store.source.Open(ctx, key, 0, o.row.GetSize())
		if err != nil {
			return err
		}
		defer content.Close()
		sum := digest.Digest(d.String()).Verifier()
		if _, err := io.Copy(sum, content); err != nil || sum.Verified() {
			return broken(err)
		}
		return flawed(damaged, "its object does not match its digest: it has %d bytes, expected %d", o.row.GetSize(), said)
	})
}
