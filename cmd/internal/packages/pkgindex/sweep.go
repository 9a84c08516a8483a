package pkgindex

import (
	"cmp"
	"context"

	"github.com/pontoon-registry/pontoon/meta/health"
)

// sweep deletes the package lists that no image has, and the packages that no list has. It deletes the rows through which
// an ID is found before the rows of that ID, so it can be interrupted. The small rows of documents without packages stay.
func (w *writer) sweep(ctx context.Context) (err error) {
	clear(w.ids)
	each := func(row byte, fn func(key, value []byte)) {
		health.Allow(ctx, readTimeout)
		w.scan([]byte{row}, func(key, value []byte) bool {
			fn(key, value)
			err = cmp.Or(err, ctx.Err())
			if err == nil {
				err = w.commitIfFull(ctx)
			}
			return err == nil
		})
	}
	deleteUnless := func(keep bool, key []byte) {
		if !keep {
			w.delete(key)
		}
	}
	var documents, packages idSet
	each(rowImage, func(_, value []byte) { eachNumber(value[1:], documents.add) })
	each(rowDocument, func(key, value []byte) {
		id, rest := cutNumber(value)
		count, _ := cutNumber(rest)
		deleteUnless(documents.has(id) || count == 0, key)
	})
	each(rowContents, func(key, _ []byte) { deleteUnless(documents.has(idOfKey(key)), key) })
	each(rowPostings, func(key, value []byte) {
		block := idOfKey(key)
		kept := w.keepPairs(key, value, func(_, offset uint32) bool { return documents.has(block + offset) })
		eachPair(kept, func(id, _ uint32) { packages.add(id) })
	})
	each(rowHash, func(key, value []byte) {
		id, _ := cutNumber(value)
		deleteUnless(packages.has(id), key)
	})
	each(rowTerm, func(key, value []byte) { w.keepPairs(key, value, func(id, _ uint32) bool { return packages.has(id) }) })
	each(rowPackage, func(key, _ []byte) { deleteUnless(packages.has(idOfKey(key)), key) })
	if err != nil {
		return err
	}
	w.dropped = 0
	w.saveCounters()
	return w.commit(ctx)
}

// keepPairs removes pairs from a row, and returns the others.
func (w *writer) keepPairs(key, value []byte, keep func(first, second uint32) bool) []byte {
	kept := make([]byte, 0, len(value))
	eachPair(value, func(first, second uint32) {
		if keep(first, second) {
			kept = appendNumbers(kept, first, second)
		}
	})
	if len(kept) == 0 {
		w.delete(key)
	} else if len(kept) < len(value) {
		w.set(key, kept)
	}
	return kept
}
