package cli

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// eventRange is the key range of events. A filled state has no events, as if they had expired.
const eventRange = 0x21

// multiply writes a new store from one that has the first image of each repository. It copies the rows of the last image for
// all further images, which is ten times faster than applying their commands. The tables are laid out as after a restore. The
// counters of repositories and projects include only the first images.
func multiply(from *kv.Store, dir string, count int) error {
	rows, err := rowsByRange(from)
	if err != nil {
		return err
	}
	to, err := kv.Open(dir, kv.Options{})
	if err != nil {
		return err
	}
	var copies [][]byte
	for i := filledRepositories; i < count; i++ {
		copies = append(copies, bytes.Join(traitsOf(i), nil))
	}
	filling, original := to.Fill(), traitsOf(filledRepositories-1)
	for _, all := range rows {
		for _, r := range all { // only the original rows
			if places := r.places(original); places != nil {
				all = slices.Grow(all, len(copies))
				for _, traits := range copies {
					all = append(all, r.with(traits, places))
				}
			}
		}
		slices.SortFunc(all, func(a, b filledRow) int { return bytes.Compare(a.bytes[:a.key], b.bytes[:b.key]) })
		for _, r := range all {
			if err := filling.Set(r.bytes[:r.key], r.bytes[r.key:]); err != nil {
				return errors.Join(err, filling.Discard(), to.Close())
			}
		}
	}
	return errors.Join(filling.Close(), to.Close())
}

// filledRow is a key and its value, with the length of the key.
type filledRow struct {
	bytes []byte
	key   int
}

func rowsByRange(store *kv.Store) (rows [256][]filledRow, err error) {
	it, err := store.Iterate(nil, nil)
	if err != nil {
		return rows, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		if r := it.Key()[0]; r != eventRange {
			rows[r] = append(rows[r], filledRow{slices.Concat(it.Key(), it.Value()), len(it.Key())})
		}
	}
	return rows, it.Close()
}

// traitsOf returns the byte strings in which the rows of two images differ. All but the first are unique to the image.
func traitsOf(i int) [][]byte {
	blob, upload := packedDigest(filledConfig(i))[1:], filledUpload(i)
	return [][]byte{[]byte(filledRepository(i)), []byte(filledNumber(i)), blob, hex.AppendEncode(nil, blob), packedDigest(filledManifest(i))[1:],
		hex.AppendEncode(nil, upload[:16]), hex.AppendEncode(nil, upload[16:])}
}

// traitPlace maps a range of bytes in a row to a range in the concatenated traits.
type traitPlace struct{ row, traits, size int }

// places locates the traits of an image in a row. It returns nil if the key does not belong to that image.
func (r filledRow) places(traits [][]byte) (places []traitPlace) {
	if !slices.ContainsFunc(traits[1:], func(trait []byte) bool { return bytes.Contains(r.bytes[:r.key], trait) }) {
		return nil
	}
	offset := 0
	for _, trait := range traits {
		for at := range r.bytes {
			if bytes.HasPrefix(r.bytes[at:], trait) {
				places = append(places, traitPlace{at, offset, len(trait)})
			}
		}
		offset += len(trait)
	}
	return places
}

// with returns a copy of the row for the image with the given traits.
func (r filledRow) with(traits []byte, places []traitPlace) filledRow {
	r.bytes = bytes.Clone(r.bytes)
	for _, p := range places {
		copy(r.bytes[p.row:], traits[p.traits:][:p.size])
	}
	return r
}
