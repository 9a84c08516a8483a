package pkgindex

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/pkgquery"
)

// directLookups is the number of documents whose packages are checked one by one. That is enough for a common package or
// a small scope. The search then reads the postings, which is cheap for a rare package.
const directLookups = 300

// selection is a set of packages. It finds the images that have one of them.
type selection struct {
	*reader
	// buckets hold the postings of packages.
	packages, buckets idSet
	// documents contain one of the packages. It is set once lookups exceeds directLookups.
	documents idSet
	lookups   int
}

func anyPackage(uint32) bool { return true }

// selectPackages returns the packages that keep accepts and that match all clauses. Without a clause, it selects none.
func (r *reader) selectPackages(ctx context.Context, keep func(id uint32) bool, clauses ...pkgquery.Clause) *selection {
	s := &selection{reader: r}
	add := func(id, bucket uint32) {
		if keep(id) {
			s.packages.add(id)
			s.buckets.add(bucket)
		}
	}
	for _, clause := range clauses {
		s.packages, s.buckets = nil, nil
		for _, p := range clause {
			prefix, complete := p.Prefix()
			if complete {
				prefix += "\x00"
			}
			r.scan([]byte(string(rowTerm)+prefix), func(key, value []byte) bool {
				if p.Matches(termOfKey(key)) {
					eachPair(value, add)
				}
				return ctx.Err() == nil
			})
		}
		if s.packages == nil {
			break
		}
		keep = s.packages.has
	}
	return s
}

// inImage returns the selected packages in the sources that an image has in a view. It reuses the memory of ids.
func (s *selection) inImage(v *meta.View, name meta.ManifestName, ids idSet) (idSet, error) {
	clear(ids)
	sources, err := sourcesOf(v, name)
	for _, source := range s.withReport(sources).all {
		s.eachPackage(s.document(source).id, func(id uint32) {
			if s.packages.has(id) {
				ids.add(id)
			}
		})
	}
	return ids, err
}

// inRow reports whether the row of an image has a selected package.
func (s *selection) inRow(row []byte) (found bool) {
	eachNumber(row[1:], func(document uint32) { found = found || s.hasPackage(document) })
	return found
}

// countImages returns the number of images in a repository that have a selected package.
func (s *selection) countImages(repository string) (n int64) {
	if s.packages == nil {
		return 0
	}
	s.scan(imageKey(rowImage, meta.ManifestName{Repository: repository}), func(_, row []byte) bool {
		if s.inRow(row) {
			n++
		}
		return true
	})
	return n
}

func (s *selection) hasPackage(document uint32) (found bool) {
	if s.lookups == directLookups {
		s.readPostings()
	}
	s.lookups++
	if s.lookups > directLookups {
		return s.documents.has(document)
	}
	s.eachPackage(document, func(id uint32) { found = found || s.packages.has(id) })
	return found
}

func (s *selection) readPostings() {
	s.iterate([]byte{rowPostings}, func(it *pebble.Iterator) {
		for ok := it.First(); ok; {
			block := idOfKey(it.Key())
			for bucket := range s.buckets.all() {
				if !it.SeekGE(postingsKey(block, bucket)) {
					return // also after an error, which another seek would clear
				}
				if idOfKey(it.Key()) != block {
					break
				}
				eachPair(it.Value(), func(id, offset uint32) {
					if s.packages.has(id) {
						s.documents.add(block + offset)
					}
				})
			}
			ok = it.SeekGE(postingsKey(block+1, 0))
		}
	})
}
