package meta

import (
	"cmp"
	"encoding/binary"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A tag's push time is the time at which it got its digest in the registry where it was first pushed. It orders the tags of a
// repository for retention and in lists, and mirrors and imports copy it with the tag. Age limits use Tag.pushed instead, and
// conflicts between mirrors use the provenance: every write renews those two.

const (
	// HeaderPushed carries a push time with the PUT of a tag, and in the response to a HEAD that has HeaderWritten.
	HeaderPushed = "Pontoon-Pushed"
	// HeaderPushedWritable is in that response if the caller may correct the push time, by a PUT of the same manifest.
	HeaderPushedWritable = "Pontoon-Pushed-Writable"
	// HeaderJob marks the requests of a mirror or an import. They do not count as pulls.
	HeaderJob = "Pontoon-Job"
	// HeaderPullOnly marks the requests of a pull-through cache. They do not get the exemptions of callers who may push.
	HeaderPullOnly = "Pontoon-Pull-Only"

	// unknownWriteTime is the value of HeaderWritten from a sender that does not know the time.
	unknownWriteTime = 1
)

// FormatPushed formats a push time for HeaderPushed: the time, the alternative time and the basis, separated by spaces.
func FormatPushed(p *metav1.PushTime) string {
	basis := strings.ToLower(strings.TrimPrefix(p.GetBasis().String(), "PUSH_BASIS_"))
	return strconv.FormatInt(p.GetTime(), 10) + " " + strconv.FormatInt(p.GetAlternative(), 10) + " " + basis
}

// ParsePushed parses HeaderPushed. It returns nil for an empty text, and an unknown push time for a malformed text.
func ParsePushed(text string) *metav1.PushTime {
	if text == "" {
		return nil
	}
	if parts := strings.Fields(text); len(parts) == 3 {
		at, errTime := strconv.ParseInt(parts[0], 10, 64)
		alternative, errAlternative := strconv.ParseInt(parts[1], 10, 64)
		basis := metav1.PushBasis_value["PUSH_BASIS_"+strings.ToUpper(parts[2])]
		if errTime == nil && errAlternative == nil && basis != 0 && at > 0 && alternative >= retention.Never {
			return &metav1.PushTime{Time: at, Alternative: alternative, Basis: metav1.PushBasis(basis)}
		}
	}
	return &metav1.PushTime{Basis: metav1.PushBasis_PUSH_BASIS_UNKNOWN}
}

// WriteTimeOf returns the provenance of a tag that is imported with a push time. The import must not look like a recent write,
// or a mirror from the original registry would not replace the tag with a value that was pushed after the export.
func WriteTimeOf(p *metav1.PushTime) *metav1.Provenance {
	if p.GetBasis() == metav1.PushBasis_PUSH_BASIS_UNKNOWN {
		return &metav1.Provenance{Time: unknownWriteTime}
	}
	return &metav1.Provenance{Time: p.GetTime()}
}

// RecordsPushTimes reports whether the cluster's version allows Envelope.push_time.
func (v *View) RecordsPushTimes() bool { return v.system.GetVersion() >= version10 }

// PushTimeOf returns a tag's push time. For a tag that was written before version 10, it is derived from the other fields.
func PushTimeOf(tag *metav1.Tag) *metav1.PushTime {
	if p := tag.GetPushTime(); p != nil {
		return p
	}
	p := &metav1.PushTime{Time: cmp.Or(tag.GetSince(), tag.GetPushed()).GetWallTime(), Basis: metav1.PushBasis_PUSH_BASIS_RECORDED}
	switch written := tag.GetProvenance(); {
	case tag.GetAdopted():
		p.Time = tag.GetPushed().GetWallTime()
	case written.GetRelayed() && written.GetTime() == unknownWriteTime, !written.GetRelayed() && written.GetSource() != "":
		p.Basis = metav1.PushBasis_PUSH_BASIS_UNKNOWN
	case written.GetSource() != "":
		p.Time = written.GetTime()
	case written.GetRelayed(): // any pusher could have sent this time
		p.Alternative, p.Basis = min(written.GetTime(), p.GetTime()), metav1.PushBasis_PUSH_BASIS_UNVERIFIED
	}
	return p
}

// sortTime returns the time by which a tag is sorted in rangeTagsByTime.
func sortTime(tag *metav1.Tag) int64 {
	return cmp.Or(tag.GetPushTime().GetTime(), tag.GetPushed().GetWallTime())
}

// ListedTime returns the wall time that lists show for a tag. It agrees with their order by time.
func ListedTime(tag *metav1.Tag) int64 { return min(sortTime(tag), tag.GetPushed().GetWallTime()) }

// nextPushTime returns the push time of a tag that is pushed now. It is later than those of the repository's other tags, even if
// the wall clock was set back or another registry's clock is ahead. Tags that one log entry pushes get the same time.
func (t *change) nextPushTime(repository string) int64 {
	prefix := nameKey(nil, rangeTagsByTime, repository)
	key := t.first(prefix, prefixEnd(nameKey(nil, rangeTagsByTime, repository)))
	if key == nil {
		return t.wall
	}
	rank := key[len(prefix):]
	newest, revision := int64(^binary.BigEndian.Uint64(rank)), ^binary.BigEndian.Uint64(rank[timeRankBytes/2:])
	if revision == t.index {
		return max(t.wall, newest)
	}
	return max(t.wall, newest+1)
}

// mayBackdate reports whether the actor may choose a tag's push time. An early time makes retention delete the tag, so this needs
// the permission to delete it.
func (t *txn) mayBackdate(repository, tag string) bool {
	_, granted := t.rights.Grant(policy.Access{Repository: repository, Verb: policy.Delete}, tag)
	return granted
}

// pushTime returns the push time of a tag that is set to d. old is its present row, or nil. The result is nil before version 10.
func (t *txn) pushTime(repository, tag string, old *metav1.Tag, d Digest) *metav1.PushTime {
	if t.system.GetVersion() < version10 {
		return nil
	}
	if Digest(old.GetDigest()) == d {
		return PushTimeOf(old)
	}
	p := &metav1.PushTime{Time: t.nextPushTime(repository), Basis: metav1.PushBasis_PUSH_BASIS_RECORDED}
	switch claim, written := t.env.GetPushTime(), t.env.GetProvenance(); {
	case t.fetching(): // a pull-through cache learns only the digest
		p.Basis = metav1.PushBasis_PUSH_BASIS_UNKNOWN
	case t.restoring:
		if former := t.formerPushTime(repository, tag, d); former != nil {
			return &metav1.PushTime{Time: former.GetTime(), Alternative: p.GetTime(), Basis: former.GetBasis()}
		}
	case t.promotedFrom != "":
		// Under the same name, a promotion can be a new release or a copy of an old tag. Retention keeps the newest in
		// both orders.
		if source := t.tag(t.promotedFrom, tag); Digest(source.GetDigest()) == d {
			p.Alternative = min(earliest(PushTimeOf(source)), p.GetTime())
		}
	case claim != nil && t.mayBackdate(repository, tag):
		return t.acceptPushTime(claim, p.GetTime())
	case claim != nil:
		p.Alternative, p.Basis = min(earliest(claim), p.GetTime()), metav1.PushBasis_PUSH_BASIS_UNVERIFIED
	case written.GetRelayed() && t.mayBackdate(repository, tag): // from a mirror of an earlier release
		if written.GetTime() == unknownWriteTime {
			p.Basis = metav1.PushBasis_PUSH_BASIS_UNKNOWN
		} else {
			p.Time = min(written.GetTime(), p.GetTime())
		}
	}
	return p
}

// earliest returns the earlier of the two times in p, or retention.Never if the push time is unknown.
func earliest(p *metav1.PushTime) int64 {
	if p.GetBasis() == metav1.PushBasis_PUSH_BASIS_UNKNOWN {
		return retention.Never
	}
	return min(p.GetTime(), cmp.Or(p.GetAlternative(), p.GetTime()))
}

// acceptPushTime returns the push time to store for an authorized claim. A time in the future, beyond clock skew, counts
// as unknown.
func (t *txn) acceptPushTime(claim *metav1.PushTime, arrival int64) *metav1.PushTime {
	if claim.GetBasis() == metav1.PushBasis_PUSH_BASIS_UNKNOWN || claim.GetTime() <= 0 ||
		max(claim.GetTime(), claim.GetAlternative()) > t.wall+hour {
		return &metav1.PushTime{Time: arrival, Basis: metav1.PushBasis_PUSH_BASIS_UNKNOWN}
	}
	return &metav1.PushTime{Time: claim.GetTime(), Alternative: claim.GetAlternative(), Basis: claim.GetBasis()}
}

// formerPushTime returns the push time that a tag had when it last named d, or nil if its history has no such value.
func (t *txn) formerPushTime(repository, tag string, d Digest) (p *metav1.PushTime) {
	read := 0
	t.scan(addName(cmp.Or(t.restoredFrom, t.life(repository)).key(rangeHistory, ""), tag), nil, func(k, _ []byte) bool {
		if v := t.formerValue(k); Digest(v.GetDigest()) == d {
			p = PushTimeOf(&metav1.Tag{PushTime: v.GetPushTime(), Since: v.GetSince()})
		}
		read++
		return p == nil && read < maxStep
	})
	return p
}

// correctPushTime handles an authorized claim for a tag that already names d, and reports whether there was one. Only the push
// time changes: the tag keeps its age, revision and provenance, and there is no event.
func (t *txn) correctPushTime(repository, tag string, old *metav1.Tag, d Digest) bool {
	claim := t.env.GetPushTime()
	if claim == nil || t.system.GetVersion() < version10 || Digest(old.GetDigest()) != d || !t.mayBackdate(repository, tag) {
		return false
	}
	row := proto.CloneOf(old)
	row.PushTime = t.acceptPushTime(claim, sortTime(old))
	t.replaceTag(repository, tag, old, row)
	return true
}
