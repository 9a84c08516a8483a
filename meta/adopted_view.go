package meta

import (
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Adopted is an adopted store with its name.
type Adopted struct {
	Name string
	*metav1.AdoptedStore
	// IsSettling, IsGivenUp and IsGone say which decisions of the row were made in this cluster.
	IsSettling, IsGivenUp, IsGone bool
	// Stay says who may still read an object that no blob uses: a backup, or a client that was sent there.
	Stay Stay
}

func (r *rows) adoptedStores(system *metav1.System, clock int64) []Adopted {
	all, _, _ := list(r, oneRow(nil, rangeAdoptedStore), nil, maxAdoptedStores, func(rest, value []byte) (Adopted, bool) { // the error sticks
		s := Adopted{AdoptedStore: &metav1.AdoptedStore{}}
		s.Name, _ = cutName(rest)
		return s, r.decode(rest, value, s.AdoptedStore)
	})
	for i := range all {
		s := &all[i]
		s.IsSettling, s.IsGivenUp, s.IsGone = decided(s.GetSettling(), system), decided(s.GetGivenUp(), system), decided(s.GetGone(), system)
		if last := s.GetLastUnused(); last != nil {
			s.Stay = r.stays(clock).judge(last)
		}
	}
	return all
}

// AdoptedStores lists all adopted stores by name.
func (v *View) AdoptedStores() ([]Adopted, error) {
	all := v.adoptedStores(v.system, v.ClusterTime())
	return all, v.err
}

// AdoptedStore looks one up.
func (v *View) AdoptedStore(name string) (Adopted, error) {
	all, err := v.AdoptedStores()
	if i := slices.IndexFunc(all, func(s Adopted) bool { return s.Name == name }); i >= 0 {
		return all[i], err
	}
	return Adopted{}, cmp.Or[error](err, notAdopted(name))
}

// AdoptedBlob is a blob whose bytes are in an adopted store.
type AdoptedBlob struct {
	Digest Digest
	*metav1.Blob
	// Unverified says that nobody has computed its digest yet. Faulty is set for one that is lost.
	Unverified bool
	Faulty     *metav1.FaultyBlob
}

// ServedFrom lists the blobs of an adopted store that are not lost, in the order of digests above after, at most n.
func (v *View) ServedFrom(store string, after Digest, n int) (rows []AdoptedBlob, more bool, err error) {
	return v.adoptedBlobs(rangeServed, store, after, n)
}

// UnverifiedIn is ServedFrom for those that are not verified.
func (v *View) UnverifiedIn(store string, after Digest, n int) (rows []AdoptedBlob, more bool, err error) {
	return v.adoptedBlobs(rangeUnverified, store, after, n)
}

// FaultyIn is ServedFrom for those that are lost.
func (v *View) FaultyIn(store string, after Digest, n int) (rows []AdoptedBlob, more bool, err error) {
	return v.adoptedBlobs(rangeFaulty, store, after, n)
}

func (v *View) adoptedBlobs(r byte, store string, after Digest, n int) (rows []AdoptedBlob, more bool, err error) {
	prefix := nameKey(nil, r, store)
	rows, more, _ = list(&v.rows, prefix, afterDigest(prefix, after), n, func(rest, _ []byte) (AdoptedBlob, bool) { // the error sticks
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
