package pkgindex

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"math/bits"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/packages/sbom"
	"github.com/pontoon-registry/pontoon/meta"
)

// format must change with the rows, the terms or the results of sbom.Parse. An index in another format is rebuilt.
const format = 8

// Packages and documents have sequential IDs, which are never reused. A search goes from terms to packages, from packages to
// documents, and from documents to images. Numbers are big-endian in keys, and varints in values.
//
// There is no row for each occurrence of a package. The occurrences in a block of documents are spread over a fixed number
// of buckets by the package's name, so all versions of a package are in one row for each block.
const (
	rowState    = 'a' // -> format, then the fields of counters
	rowCounts   = 'c' // repository -> the fields of imageCounts
	rowDocument = 'd' // digest -> document
	rowContents = 'f' // document ID -> the differences between its sorted package IDs
	rowHash     = 'h' // hash of a package -> its ID
	rowImage    = 'i' // repository, 0, digest -> flags, document IDs
	rowPostings = 'o' // first document ID of a block, bucket -> pairs of package ID and offset of the document ID
	rowPackage  = 'p' // package ID -> its fields, separated by 0
	rowRetry    = 'r' // repository, 0, digest -> nothing: a document of the image could not be read
	rowTerm     = 't' // term, 0, package ID / termBlock -> pairs of package ID and bucket
)

const (
	buckets = 1024
	// blockPostings and termBlock limit the size of a row.
	blockPostings, termBlock = 1 << 19, 1 << 16
)

// The flags of an image.
const (
	// imagePartial is set if a source cannot be used, or none is complete.
	imagePartial byte = 1 << iota
	// imageUnread is set if reading a source failed.
	imageUnread
	// imageLost is set if the metadata records a source as lost.
	imageLost
	// imageListed is set if a source lists the contents of the image.
	imageListed
	// imageWithoutPrograms is set if the best source has the extent sbom.WithoutPrograms.
	imageWithoutPrograms
)

func idKey(row byte, id uint32) []byte { return binary.BigEndian.AppendUint32([]byte{row}, id) }

func idOfKey(key []byte) uint32 { return binary.BigEndian.Uint32(key[1:]) }

func postingsKey(block, bucket uint32) []byte {
	return binary.BigEndian.AppendUint16(idKey(rowPostings, block), uint16(bucket))
}

func termKey(term string, id uint32) []byte {
	return binary.BigEndian.AppendUint16([]byte(string(rowTerm)+term+"\x00"), uint16(id/termBlock))
}

func termOfKey(key []byte) string { return string(key[1 : len(key)-3]) }

func documentKey(d meta.Digest) []byte { return append([]byte{rowDocument}, d...) }

func imageKey(row byte, m meta.ManifestName) []byte {
	return append([]byte{row}, m.Repository+"\x00"+string(m.Digest)...)
}

func imageOfKey(key []byte) meta.ManifestName {
	repository, d, _ := bytes.Cut(key[1:], []byte{0})
	return meta.ManifestName{Repository: string(repository), Digest: meta.Digest(d)}
}

func hashKey(encoded string) []byte {
	sum := sha256.Sum256([]byte(encoded))
	return append([]byte{rowHash}, sum[:16]...)
}

func bucketOf(p sbom.Package) uint32 { return crc32.ChecksumIEEE([]byte(p.Name)) % buckets }

func encodePackage(p sbom.Package) string {
	aliases := strings.TrimRight("\x00"+p.Source+"\x00"+p.SourceVersion+"\x00"+p.OtherURLs, "\x00")
	return p.Name + "\x00" + p.Version + "\x00" + p.PURL + "\x00" + p.License + aliases
}

func decodePackage(encoded string) (p sbom.Package) {
	for _, field := range []*string{&p.Name, &p.Version, &p.PURL, &p.License, &p.Source, &p.SourceVersion, &p.OtherURLs} {
		*field, encoded, _ = strings.Cut(encoded, "\x00")
	}
	return p
}

func appendNumbers(b []byte, numbers ...uint32) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

// cutNumber returns 0 and no rest if b does not start with a number.
func cutNumber(b []byte) (n uint32, rest []byte) {
	value, size := binary.Uvarint(b)
	if size <= 0 {
		return 0, nil
	}
	return uint32(value), b[size:]
}

func eachNumber(b []byte, fn func(uint32)) {
	for len(b) > 0 {
		var n uint32
		n, b = cutNumber(b)
		fn(n)
	}
}

func eachPair(b []byte, fn func(first, second uint32)) {
	for len(b) > 0 {
		var first, second uint32
		first, b = cutNumber(b)
		second, b = cutNumber(b)
		fn(first, second)
	}
}

// document is the result of reading a blob. Its id is 0 if the blob has not been read.
type document struct {
	id, packages    uint32
	extent          sbom.Extent
	format, problem string
}

func (d document) encode() []byte {
	return append(appendNumbers(nil, d.id, d.packages, uint32(d.extent)), d.format+"\x00"+d.problem...)
}

// document returns the document of a source, or only its problem if the image may not use it.
func (r *reader) document(source meta.PackageSource) (d document) {
	if source.Problem != "" {
		return document{problem: source.Problem}
	}
	b := r.get(documentKey(source.Digest))
	d.id, b = cutNumber(b)
	d.packages, b = cutNumber(b)
	extent, b := cutNumber(b)
	d.extent = sbom.Extent(extent)
	switch {
	case source.Unassessed:
		d.extent = min(d.extent, sbom.WithoutBase)
	case source.Place == "scanner" && (d.extent == sbom.WithoutBase || d.extent == sbom.Complete):
		d.extent = sbom.WithoutPrograms // Trivy has read the whole image, although its list does not name the image
	}
	d.format, d.problem, _ = strings.Cut(string(b), "\x00")
	return d
}

// eachPackage calls fn with the IDs of a document's packages.
func (r *reader) eachPackage(document uint32, fn func(id uint32)) {
	var id uint32
	eachNumber(r.get(idKey(rowContents, document)), func(difference uint32) {
		id += difference
		fn(id)
	})
}

// idSet is a bit set. Its zero value is empty.
type idSet []uint64

func (s *idSet) add(id uint32) {
	if missing := int(id/64) + 1 - len(*s); missing > 0 {
		*s = append(*s, make(idSet, missing)...)
	}
	(*s)[id/64] |= 1 << (id % 64)
}

func (s idSet) has(id uint32) bool { return int(id/64) < len(s) && s[id/64]&(1<<(id%64)) != 0 }

func (s idSet) count() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// all returns the IDs in ascending order.
func (s idSet) all() iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for i, word := range s {
			for ; word != 0; word &= word - 1 {
				if !yield(uint32(i*64 + bits.TrailingZeros64(word))) {
					return
				}
			}
		}
	}
}
