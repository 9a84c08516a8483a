package gc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// scratch is a temporary ordered store on disk for recomputed rows, which keeps the memory use of Verify constant. A key
// is a kind byte followed by the same fields as the corresponding metadata key, in the same order, so the two can be
// compared by merging.
type scratch struct {
	dir   string
	store *kv.Store
	batch *kv.Batch
	err   error
}

// The kinds of scratch rows, with their key fields and values.
const (
	// scratchNeed: blob, repository, manifest → 1, or 0 for a manifest's reference to its own inline body.
	scratchNeed byte = iota + 1
	// scratchLink: blob, repository → 1 if a manifest needs the blob. These blobs count towards the repository's size.
	scratchLink
	// scratchChild: repository, child, index.
	scratchChild
	// scratchReferrer: repository, subject, artifact type, manifest.
	scratchReferrer
	// scratchTagged: repository, manifest, tag.
	scratchTagged
	// scratchGraced: repository, blob.
	scratchGraced
	// scratchSum: repository → tally. scratchProject: project → tally. scratchBody: digest → tally (manifests).
	scratchSum
	scratchProject
	scratchBody
	// scratchHold: blob, repository incarnation (meta.Life), manifest. scratchClaim: repository incarnation, child,
	// index.
	scratchHold
	scratchClaim
	// scratchShare: project, blob → tally of live and trashed manifests. scratchMeter: project → tally of used and
	// trashed bytes.
	scratchShare
	scratchMeter
)

// scratchBatch is the number of bytes that are buffered before a write.
const scratchBatch = 1 << 20

func openScratch(parent string) (*scratch, error) {
	dir, err := os.MkdirTemp(parent, "pontoon-verify-")
	if err != nil {
		return nil, fmt.Errorf("create a temporary directory: %w", err)
	}
	store, err := kv.Open(dir, kv.Options{})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open a temporary store in %s: %w", dir, err), os.RemoveAll(dir))
	}
	return &scratch{dir: dir, store: store, batch: store.Batch()}, nil
}

func (s *scratch) close() error {
	err := errors.Join(s.batch.Discard(), s.store.Close(), os.RemoveAll(s.dir))
	if err != nil {
		return fmt.Errorf("remove the temporary store %s: %w", s.dir, err)
	}
	return nil
}

// set writes a row. The first error is kept in s.err, and later writes do nothing.
func (s *scratch) set(key, value []byte) {
	if s.err == nil {
		s.err = s.batch.Set(key, value)
	}
	if s.err == nil && s.batch.Len() > scratchBatch {
		s.flush()
	}
}

func (s *scratch) flush() {
	if s.err == nil {
		s.err = s.batch.Commit()
		s.batch = s.store.Batch()
	}
}

func (s *scratch) get(key []byte) ([]byte, bool) {
	if s.err != nil {
		return nil, false
	}
	value, found, err := s.batch.Get(key, nil)
	s.err = err
	return value, found
}

// tally holds the counters of one repository, project, manifest body or share.
type tally struct{ repositories, bytes, manifests, tags, used, held int64 }

func (t tally) encode() []byte {
	var b []byte
	for _, n := range []int64{t.repositories, t.bytes, t.manifests, t.tags, t.used, t.held} {
		b = binary.AppendVarint(b, n)
	}
	return b
}

func decodeTally(b []byte) (t tally) {
	for _, n := range []*int64{&t.repositories, &t.bytes, &t.manifests, &t.tags, &t.used, &t.held} {
		value, size := binary.Varint(b)
		if size <= 0 {
			return t
		}
		*n, b = value, b[size:]
	}
	return t
}

// add adds n to the tally stored under key.
func (s *scratch) add(key []byte, n tally) {
	old, _ := s.get(key)
	sum := decodeTally(old)
	sum.repositories += n.repositories
	sum.bytes += n.bytes
	sum.manifests += n.manifests
	sum.tags += n.tags
	sum.used += n.used
	sum.held += n.held
	s.set(key, sum.encode())
}

// each calls fn for each row of a kind, in key order. rest is the key without the kind byte.
func (s *scratch) each(kind byte, fn func(rest, value []byte) error) error {
	s.flush()
	if s.err != nil {
		return s.err
	}
	it, err := s.store.Iterate([]byte{kind}, []byte{kind + 1})
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		if err := fn(it.Key()[1:], it.Value()); err != nil {
			return errors.Join(err, it.Close())
		}
	}
	return it.Close()
}

// compare merges the scratch rows of a kind with the metadata rows. walk must call found with each metadata key in order;
// found returns the scratch value and whether the scratch store has the key. missing is called for each key that only the
// scratch store has.
func (s *scratch) compare(
	kind byte, missing func(rest []byte) error, walk func(found func(rest []byte) (value []byte, both bool, err error)) error,
) error {
	s.flush()
	if s.err != nil {
		return s.err
	}
	it, err := s.store.Iterate([]byte{kind}, []byte{kind + 1})
	if err != nil {
		return err
	}
	ok := it.First()
	err = walk(func(rest []byte) ([]byte, bool, error) {
		for ok {
			switch c := bytes.Compare(it.Key()[1:], rest); {
			case c == 0:
				value := bytes.Clone(it.Value())
				ok = it.Next()
				return value, true, nil
			case c > 0:
				return nil, false, nil
			}
			if err := missing(it.Key()[1:]); err != nil {
				return nil, false, err
			}
			ok = it.Next()
		}
		return nil, false, nil
	})
	for ; ok && err == nil; ok = it.Next() {
		err = missing(it.Key()[1:])
	}
	return errors.Join(err, it.Close())
}

// These functions encode the fields of keys in the same way as package meta.

func addName(k []byte, name string) []byte      { return append(append(k, name...), 0) }
func addDigest(k []byte, d meta.Digest) []byte  { return append(k, d...) }
func nameKey(kind byte, name string) []byte     { return addName([]byte{kind}, name) }
func digestKey(kind byte, d meta.Digest) []byte { return addDigest([]byte{kind}, d) }
func nameDigestKey(kind byte, repository string, d meta.Digest) []byte {
	return addDigest(nameKey(kind, repository), d)
}

func linkKey(kind byte, l meta.Link) []byte {
	return addDigest(addName(digestKey(kind, l.Blob), l.Repository), l.Manifest)
}

func cutName(k []byte) (name string, rest []byte) {
	before, rest, _ := bytes.Cut(k, []byte{0})
	return string(before), rest
}

// cutDigest splits a digest off the front of k. The digest's algorithm byte determines its length.
func cutDigest(k []byte) (d meta.Digest, rest []byte) {
	if len(k) == 0 {
		return "", nil
	}
	n := 1 + map[byte]int{meta.SHA256: 32, meta.SHA512: 64, meta.SHA384: 48}[k[0]]
	if len(k) < n {
		return "", nil
	}
	return meta.Digest(k[:n]), k[n:]
}

func cutLink(k []byte) (l meta.Link) {
	l.Blob, k = cutDigest(k)
	l.Repository, k = cutName(k)
	l.Manifest, _ = cutDigest(k)
	return l
}
