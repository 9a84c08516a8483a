package meta

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"
	"sort"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// From version 10 on, each report with a vulnerability has one row of search terms: the IDs of its vulnerabilities and the
// words of their package names. A term takes four bytes: 29 bits of a hash, and the highest severity that has the term.
// Hashes can collide, so the row only rules reports out, and a search then reads the vulnerabilities of the others.
// Searches use only the IDs, because a package also matches by other names. The words remain part of the replicated state.
//
// An inverted index would add two rows for each vulnerability. This one adds one row for each report, and in return a
// search for a rare term reads all of these rows in sequence, until the node has the summaries for summaryFilter.
//
// Tidy adds the rows of older reports in steps. Until it is done, a search reads every report that has no row.

const (
	rangeSearchTerms    byte = 0xe4 // digest, name scanner -> sorted u32 terms
	rangeSearchBackfill byte = 0xe5 // (single row) -> the key of the next report to index, or nothing once all are indexed
)

// searchFeature declares the key ranges of the vulnerability search.
var searchFeature = feature{
	ranges: []keyRange{{rangeSearchTerms, "search terms", restoreKeep}, {rangeSearchBackfill, "search backfill", restoreKeep}},
}

const (
	termBytes    = 4
	severityMask = 0b111
	// findingsPerWork is the number of vulnerabilities that the backfill reads for one unit of cleanupStep.
	findingsPerWork = 50
)

// searchWords returns the runs of ASCII letters and digits in text, in lower case and joined by spaces. It uses no Unicode
// tables, because they change with the Go version (META-1).
func searchWords(text string) string {
	out := make([]byte, 0, len(text))
	for _, c := range []byte(text) {
		switch {
		case 'A' <= c && c <= 'Z':
			out = append(out, c+'a'-'A')
		case isLowerAlnum(c):
			out = append(out, c)
		case len(out) > 0 && out[len(out)-1] != ' ':
			out = append(out, ' ')
		}
	}
	return string(bytes.TrimSuffix(out, []byte(" ")))
}

// termOf hashes a term. The empty term belongs to every vulnerability.
func termOf(words string) uint32 { return crc32.ChecksumIEEE([]byte(words)) &^ severityMask }

// cutFindingKey decodes the part of a vulnerability's key that follows the scanner.
func cutFindingKey(rest []byte) (severity metav1.Severity, id, name string) {
	id, names := cutName(rest[2:])
	name, _ = cutName(names)
	return metav1.Severity(^rest[0]), stripTitle(id), name
}

// indexReport rewrites the search terms of a report, and returns the number of its vulnerabilities.
func (t reports) indexReport(d Digest, scanner string) (n int) {
	terms, prefix := map[uint32]uint32{}, reportKey(nil, rangeFinding, d, scanner)
	t.tx.scan(prefix, nil, func(k, _ []byte) bool {
		severity, id, name := cutFindingKey(k[len(prefix):])
		for _, words := range append(strings.Fields(searchWords(name)), searchWords(id), "") {
			term := termOf(words)
			terms[term] = max(terms[term], term|uint32(severity))
		}
		n++
		return true
	})
	var row []byte
	for _, term := range slices.Sorted(maps.Values(terms)) {
		row = binary.BigEndian.AppendUint32(row, term)
	}
	if key := reportKey(nil, rangeSearchTerms, d, scanner); n == 0 {
		t.tx.delIfExists(key)
	} else {
		t.tx.buf.set(key, row)
	}
	return n
}

// raw returns the value of a row that is not a message. It is valid until the next read.
func (r *rows) raw(key []byte) (value []byte, found bool) {
	found = r.has(key)
	return r.val, found
}

// searchIndexed reports whether every report with a vulnerability has its search terms.
func (r *rows) searchIndexed() bool {
	next, found := r.raw(prefixKey(nil, rangeSearchBackfill))
	return found && len(next) == 0
}

func (r *rows) needsSearchBackfill(system *metav1.System) bool {
	return system.GetVersion() >= version10 && !r.searchIndexed() && r.hasPrefix(prefixKey(nil, rangeReport))
}

// backfillSearchTerms indexes the next batch of reports, and returns the work done.
func (t reports) backfillSearchTerms() (work int) {
	if !t.tx.needsSearchBackfill(t.tx.system) {
		return 0
	}
	low := prefixKey(nil, rangeReport)
	if at, found := t.tx.raw(prefixKey(nil, rangeSearchBackfill)); found {
		low = bytes.Clone(at)
	}
	var next []byte
	t.tx.scanRange(low, prefixKey(nil, rangeReport+1), func(k, _ []byte) bool {
		if work >= cleanupStep {
			next = bytes.Clone(k)
			return false
		}
		d, rest := cutDigest(k[1:])
		scanner, _ := cutName(rest)
		work += 1 + t.indexReport(d, scanner)/findingsPerWork
		return true
	})
	t.tx.buf.set(prefixKey(nil, rangeSearchBackfill), next)
	return work
}

// hasTerm reports whether a report's search terms have a term with at least the given severity.
func hasTerm(row []byte, term uint32, severity metav1.Severity) bool {
	at := termBytes * sort.Search(len(row)/termBytes, func(i int) bool {
		return binary.BigEndian.Uint32(row[termBytes*i:]) >= term|uint32(severity)
	})
	return at+termBytes <= len(row) && binary.BigEndian.Uint32(row[at:])&^severityMask == term
}
