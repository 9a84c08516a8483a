package meta

import (
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Adopted is a store that is imported in place, with its name.
type Adopted struct {
	Name string
	*metav1.AdoptedStore
	// IsSettling, IsGivenUp and IsGone report whether the store is being migrated, is decommissioned, or was declared
	// gone. Only decisions made in this cluster count.
	IsSettling, IsGivenUp, IsGone bool
	// Stay says why unused objects cannot be deleted yet: a backup or a redirected client may still read them.
	Stay Stay
}

func (r *rows) adoptedStores(system *metav1.System, clock int64) []Adopted {
	// The error is kept in rows.err.
	all, _, _ := list(r, prefixKey(nil, rangeAdoptedStore), nil, maxAdoptedStores, func(rest, value []byte) (Adopted, bool) {
		s := Adopted{AdoptedStore: &metav1.AdoptedStore{}}
		s.Name, _ = cutName(rest)
		return s, r.decode(rest, value, s.AdoptedStore)
	})
	for i := range all {
		s := &all[i]
		s.IsSettling = decidedHere(s.GetSettling(), system)
		s.IsGivenUp = decidedHere(s.GetGivenUp(), system)
		s.IsGone = decidedHere(s.GetGone(), system)
		if last := s.GetLastUnused(); last != nil {
			s.Stay = r.newDeletionCheck(clock).stay(last)
		}
	}
	return all
}

// AdoptedStores lists all imported stores, sorted by name.
func (v *View) AdoptedStores() ([]Adopted, error) {
	all := v.adoptedStores(v.system, v.ClusterTime())
	return all, v.err
}

// AdoptedStore returns an imported store, or KIND_UNKNOWN.
func (v *View) AdoptedStore(name string) (Adopted, error) {
	all, err := v.AdoptedStores()
	if i := slices.IndexFunc(all, func(s Adopted) bool { return s.Name == name }); i >= 0 {
		return all[i], err
	}
	return Adopted{}, cmp.Or[error](err, notAdopted(name))
}

// AdoptedBlob is a blob whose content is in an imported store.
type AdoptedBlob struct {
	Digest Digest
	*metav1.Blob
	// Unverified is true until the blob's digest has been verified. Faulty is set if the blob is lost.
	Unverified bool
	Faulty     *metav1.FaultyBlob
}

// ServedFrom lists at most n blobs of an imported store that are not lost, in digest order, starting after the given
// digest.
func (v *View) ServedFrom(store string, after Digest, n int) (rows []AdoptedBlob, more bool, err error) {
	return v.adoptedBlobs(rangeServed, store, after, n)
}

// UnverifiedIn is like ServedFrom, but lists the blobs that are not verified.
func (v *View) UnverifiedIn(store string, after Digest, n int) (rows []AdoptedBlob, more bool, err error) {
	return v.adoptedBlobs(rangeUnverified, store, after, n)
}

// FaultyIn is like ServedFrom, but lists the lost blobs.
func (v *View) FaultyIn(store string, after Digest, n int) (rows []AdoptedBlob, more bool, err error) {
	return v.adoptedBlobs(rangeFaulty, store, after, n)
}

func (v *View) adoptedBlobs(r byte, store string, after Digest, n int) (rows []AdoptedBlob, more bool, err error) {
	prefix := nameKey(nil, r, store)
	// The error is kept in rows.err.
	rows, more, _ = list(&v.rows, prefix, afterDigest(prefix, after), n, func(rest, _ []byte) (AdoptedBlob, bool) {
		return AdoptedBlob{Digest: Digest(rest)}, true
	})
	for i := range rows {
		b := &rows[i]
		b.Blob, b.Unverified = v.blob(b.Digest), v.has(inRepository(nil, rangeUnverified, store, b.Digest))
		if b.GetLost() {
			b.Faulty = v.faultyBlob(store, b.Digest)
		}
	}
	return rows, more, v.err
}
