package cli

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// eventRange is that of events in meta/keys.go. A filled state has none, as when they have aged out.
const eventRange = 0x21

// multiply writes a new store with the rows of one that has the first image of each repository, and with copies of the last of them
// for all further images. Applying their commands would take ten times as long. The tables are laid out as a restore does it, and the
// counters of repositories and projects know only the first images.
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
		for _, r := range all { // the originals alone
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

// filledRow is a key of so many bytes and its value.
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

// traitsOf are the bytes in which the rows of an image differ from those of another. All but the first are its alone.
func traitsOf(i int) [][]byte {
	blob, upload := packedDigest(filledConfig(i))[1:], filledUpload(i)
	return [][]byte{[]byte(filledRepository(i)), []byte(filledNumber(i)), blob, hex.AppendEncode(nil, blob), packedDigest(filledManifest(i))[1:],
		hex.AppendEncode(nil, upload[:16]), hex.AppendEncode(nil, upload[16:])}
}

// traitPlace says that so many bytes at an offset of a row are those at another of the joined traits.
type traitPlace struct{ row, traits, size int }

// places finds the traits of an image in a row; nil if its key is not of that image.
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

// with is a copy of the row for the image with those traits.
func (r filledRow) with(traits []byte, places []traitPlace) filledRow {
	r.bytes = bytes.Clone(r.bytes)
	for _, p := range places {
		copy(r.bytes[p.row:], traits[p.traits:][:p.size])
	}
	return r
}
