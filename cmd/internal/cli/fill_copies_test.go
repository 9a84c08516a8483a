package cli

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// eventRange is the key range of events. A filled state has no events, as if they had expired.
const eventRange = 0x21

// rowCopies copies the rows of an image or a project, which is ten times faster than applying commands. A copy differs from the
// original in its traits: byte strings such as names and digests, which have the same length in each copy.
type rowCopies struct {
	// original has the traits of the original. A row is copied if its key contains one of them, other than the first shared.
	original [][]byte
	shared   int
	// copies has the concatenated traits of each copy.
	copies [][]byte
}

func (c *rowCopies) add(traits [][]byte) { c.copies = append(c.copies, bytes.Join(traits, nil)) }

// multiply replaces the store in dir with one that also has the copies. The tables are laid out as after a restore.
func (c *rowCopies) multiply(dir string) error {
	from, err := kv.Open(dir, kv.Options{})
	if err != nil {
		return err
	}
	rows, err := rowsByRange(from)
	if err := errors.Join(err, from.Close(), os.RemoveAll(dir)); err != nil {
		return err
	}
	to, err := kv.Open(dir, kv.Options{})
	if err != nil {
		return err
	}
	filling, index := to.Fill(), c.index()
	for _, originals := range rows {
		for _, planned := range c.plan(originals, index) {
			r := planned.row()
			if err := filling.Set(r.bytes[:r.key], r.bytes[r.key:]); err != nil {
				return errors.Join(err, filling.Discard(), to.Close())
			}
		}
	}
	return errors.Join(filling.Close(), to.Close())
}

// plannedRow is a row whose value is only built when it is written. Ten million values would not fit in memory.
type plannedRow struct {
	key []byte
	row func() filledRow
}

// plan returns the rows of one key range and their copies, sorted by key.
func (c *rowCopies) plan(originals []filledRow, index map[traitPrefix]indexedTrait) (all []plannedRow) {
	for _, r := range originals {
		all = append(all, plannedRow{r.bytes[:r.key], func() filledRow { return r }})
		places := r.places(index)
		if places == nil {
			continue
		}
		key := filledRow{r.bytes[:r.key], r.key}
		placesInKey := key.places(index)
		all = slices.Grow(all, len(c.copies))
		for _, traits := range c.copies {
			all = append(all, plannedRow{key.with(traits, placesInKey).bytes, func() filledRow { return r.with(traits, places) }})
		}
	}
	slices.SortFunc(all, func(a, b plannedRow) int { return bytes.Compare(a.key, b.key) })
	return all
}

// traitPrefix is the start of a trait, which must identify it.
type traitPrefix [8]byte

type indexedTrait struct {
	bytes  []byte
	offset int // in the concatenated traits
	shared bool
}

func (c *rowCopies) index() map[traitPrefix]indexedTrait {
	index, offset := map[traitPrefix]indexedTrait{}, 0
	for i, trait := range c.original {
		index[traitPrefix(trait)] = indexedTrait{trait, offset, i < c.shared}
		offset += len(trait)
	}
	return index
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

// places locates the traits in a row. It returns nil if the key does not belong to the original.
func (r filledRow) places(index map[traitPrefix]indexedTrait) (places []traitPlace) {
	belongs := false
	for at := range len(r.bytes) - len(traitPrefix{}) + 1 {
		if trait, found := index[traitPrefix(r.bytes[at:])]; found && bytes.HasPrefix(r.bytes[at:], trait.bytes) {
			places = append(places, traitPlace{at, trait.offset, len(trait.bytes)})
			belongs = belongs || (at < r.key && !trait.shared)
		}
	}
	if !belongs {
		return nil
	}
	return places
}

// with returns a copy of the row with the given traits.
func (r filledRow) with(traits []byte, places []traitPlace) filledRow {
	r.bytes = bytes.Clone(r.bytes)
	for _, p := range places {
		copy(r.bytes[p.row:], traits[p.traits:][:p.size])
	}
	return r
}
