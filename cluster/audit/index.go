package audit

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Nodes store indexes, send terms to each other and compare digests. A change of any of these encodings therefore needs a new
// indexFolder and new fields in ListSegmentsRequest.

// With these sizes, an index claims about one in 1,700 absent terms.
const bytesPerTerm, probesPerTerm, minIndexBytes = 2, 8, 128

// term is a property of a record by which searches can skip segments.
type term struct{ field, value string }

func (t term) hash() uint64 {
	sum := sha256.Sum256([]byte(t.field + "=" + t.value))
	return binary.BigEndian.Uint64(sum[:])
}

// userTerm omits the kind of the user, because a search may omit it.
func userTerm(user string) term { return term{"user", user[strings.LastIndexByte(user, ':')+1:]} }

// projectTerm takes a repository or a pattern. The first component of a pattern other than ** has no wildcard.
func projectTerm(repository string) term {
	project, _, _ := strings.Cut(repository, "/")
	return term{"project", project}
}

// termsOf returns the hashes of the terms that every record has that matches a valid request.
func termsOf(q *adminv1.SearchAuditRequest) (hashes []uint64) {
	terms := []term{userTerm(q.GetUser()), projectTerm(q.GetRepository()), {"action", q.GetAction()}, {"outcome", q.GetOutcome()}}
	for _, t := range terms {
		if t.value != "" && t.value != policy.Everything {
			hashes = append(hashes, t.hash())
		}
	}
	return hashes
}

// index is a Bloom filter of the terms in a sealed segment. An empty index excludes nothing.
type index []byte

// buildIndex returns the index of a segment's lines. It is empty if the segment is damaged or records a loss, because every search
// must report those (AUDIT-5).
func buildIndex(s journal.Segment, lines []byte) index {
	terms, next, r := map[term]struct{}{}, s.First, &Record{}
	for line := range strings.Lines(string(lines)) {
		if !journal.Intact(lines[:len(line)]) || !decodeIndexed(line, r) || mayRecordLoss(r) {
			return nil
		}
		lines = lines[len(line):]
		next++
		noun, verb, _ := strings.Cut(r.GetAction(), ".")
		for _, t := range [...]term{
			userTerm(r.GetUser()), projectTerm(fillRepository(r).GetRepository()), {"outcome", r.GetOutcome()},
			{"action", r.GetAction()}, {"action", noun}, {"action", verb},
		} {
			terms[t] = struct{}{}
		}
	}
	if next <= s.Last {
		return nil
	}
	x := make(index, max(bytesPerTerm*len(terms), minIndexBytes))
	for t := range terms {
		for _, bit := range x.bitsOf(t.hash()) {
			x[bit/8] |= 1 << (bit % 8)
		}
	}
	return x
}

// bitsOf derives the bits of a term with Knuth's 64-bit linear congruential generator.
func (x index) bitsOf(hash uint64) (bits [probesPerTerm]uint64) {
	for i := range bits {
		bits[i] = (hash >> 32) % uint64(8*len(x))
		hash = hash*6364136223846793005 + 1442695040888963407
	}
	return bits
}

// excludes reports whether the segment certainly lacks one of the terms.
func (x index) excludes(terms []uint64) bool {
	return len(x) > 0 && slices.ContainsFunc(terms, func(hash uint64) bool {
		bits := x.bitsOf(hash)
		return slices.ContainsFunc(bits[:], func(bit uint64) bool { return x[bit/8]&(1<<(bit%8)) == 0 })
	})
}

// digest returns the SHA-256 of the index, or nil if the index is empty.
func (x index) digest() []byte {
	if len(x) == 0 {
		return nil
	}
	sum := sha256.Sum256(x)
	return sum[:]
}

// decodeIndexed sets the fields of r that buildIndex uses, several times faster than decode. It reports whether the line is a record.
func decodeIndexed(line string, r *Record) bool {
	format, escaped := JSON, false
	if strings.HasPrefix(line, `{"@`) {
		format = ECS
	}
	// A key cannot occur within a value, where quotes are escaped.
	text := func(keys ...string) string {
		_, rest, _ := strings.Cut(line, keys[format])
		value, _, _ := strings.Cut(rest, `"`)
		escaped = escaped || strings.Contains(value, `\`)
		return value
	}
	r.Action = text(`,"action":"`, `,"event.action":"`)
	r.User = text(`,"user":"`, `,"user.name":"`)
	r.Repository = text(`,"repository":"`, `,"container.image.name":"`)
	r.Outcome = text(`,"outcome":"`, `,"pontoon.outcome":"`)
	if r.GetRepository() == "" { // for fillRepository
		r.Subject = text(`,"subject":"`, `,"pontoon.subject":"`)
	}
	if !escaped && r.GetAction() != "" {
		return true
	}
	all := decode([]byte(line))
	r.Action, r.User, r.Repository = all.GetAction(), all.GetUser(), all.GetRepository()
	r.Outcome, r.Subject = all.GetOutcome(), all.GetSubject()
	return all != nil
}
