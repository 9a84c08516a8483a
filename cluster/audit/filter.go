package audit

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// filter is a validated search request.
type filter struct {
	*adminv1.SearchAuditRequest
	since, until time.Time
	network      netip.Prefix
	// needles are substrings of every matching line. Searching for them is many times faster than decoding the line.
	needles [][]byte
	// terms are in the index of every segment with a matching record.
	terms []uint64
}

// newFilter rejects a request that cannot match any record, because an empty result would be misleading.
func newFilter(q *adminv1.SearchAuditRequest, adminActions []string) (*filter, error) {
	actions := ActionsWith(adminActions)
	invalid := func(name, format string, args ...any) (*filter, error) {
		return nil, meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_UNSPECIFIED, "%w", field.Errorf(name, format, args...))
	}
	f := &filter{SearchAuditRequest: q, terms: termsOf(q), until: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)}
	if q.GetSince() != nil {
		f.since = q.GetSince().AsTime()
	}
	if q.GetUntil() != nil {
		f.until = q.GetUntil().AsTime()
	}
	f.network, _ = netip.ParsePrefix(q.GetIp())
	if ip, err := netip.ParseAddr(q.GetIp()); err == nil {
		f.network = netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen())
	}
	switch patternErr := policy.CheckPattern(q.GetRepository()); {
	case q.GetRepository() != "" && patternErr != nil:
		return invalid("repository", "%v", patternErr)
	case strings.ContainsAny(q.GetTag(), ":/@ "):
		return invalid("tag", "got %.200q, expected a tag without its repository, or a pattern with *", q.GetTag())
	case !slices.ContainsFunc(actions, f.hasAction):
		return invalid("action", "got %.50q, expected one of these, or the part before or after the dot: %s",
			q.GetAction(), strings.Join(actions, ", "))
	case !slices.Contains([]string{"", accepted, refused, failed}, q.GetOutcome()):
		return invalid("outcome", "got %.50q, expected accepted, refused (denied) or failed", q.GetOutcome())
	case strings.Contains(q.GetUser(), "*"), !slices.Contains(userKinds, strings.TrimSuffix(q.GetUser(), withoutKind(q.GetUser()))):
		return invalid("user", "got %.200q, expected the name of one user or robot, such as ann or robot:ci", q.GetUser())
	case strings.Trim(withoutKind(q.GetDigest()), "0123456789abcdef") != "":
		return invalid("digest", "got %.200q, expected a digest prefix, with or without sha256:", q.GetDigest())
	case q.GetIp() != "" && !f.network.IsValid():
		return invalid("ip", "got %.50q, expected an address, or a range such as 10.1.0.0/16", q.GetIp())
	case !f.since.Before(f.until):
		return invalid("since", "expected a time before until")
	}
	words := []string{
		withoutKind(q.GetUser()),
		strings.TrimSuffix(q.GetRepository(), "/**"),
		q.GetTag(),
		q.GetAction(),
		q.GetOutcome(),
		q.GetDigest(),
		withoutKind(q.GetSubject()),
		q.GetCredential(),
	}
	if f.network.IsSingleIP() {
		words = append(words, f.network.Addr().String())
	}
	for _, word := range words {
		word, _, _ = strings.Cut(word, "*")
		if word != "" && needsNoEscaping(word) {
			f.needles = append(f.needles, []byte(word))
		}
	}
	return f, nil
}

var userKinds = []string{"", policy.KindUser, policy.KindRobot, policy.KindScanner, policy.KindForeign, "system:", "uid:"}

// withoutKind removes the prefix up to the first colon, such as "user:" or "sha256:".
func withoutKind(user string) string { return user[strings.IndexByte(user, ':')+1:] }

func (f *filter) hasAction(action string) bool {
	noun, verb, _ := strings.Cut(action, ".")
	return slices.Contains([]string{"", action, noun, verb}, f.GetAction())
}

// hasFreeText reports whether the filter has text that a project's auditor can choose freely, and could use to probe other records.
func (f *filter) hasFreeText() bool {
	_, belowProject, _ := strings.Cut(strings.TrimSuffix(f.GetRepository(), "/**"), "/")
	return cmp.Or(belowProject, f.GetUser(), f.GetTag(), f.GetDigest(), f.GetIp(), f.GetSubject(), f.GetCredential()) != ""
}

// mayMatchSegment reports whether a segment may contain a matching record.
func (f *filter) mayMatchSegment(s journal.Segment) bool {
	switch {
	case s.To.Before(f.since) && !s.Open, !s.From.Before(f.until):
		return false
	case s.Stream != pulls: // changes must always be read, because they record the removal of nodes
		return true
	case f.GetOutcome() != "" && f.GetOutcome() != accepted:
		return false
	}
	return slices.ContainsFunc(append([]string{actionGap, actionExpire, actionDrop}, pullActions...), f.hasAction)
}

func (f *filter) mayMatch(line []byte) bool {
	return !slices.ContainsFunc(f.needles, func(needle []byte) bool { return !bytes.Contains(line, needle) })
}

// fillRepository sets the repository of a change whose event has its pattern or project only in the subject. It is applied when
// records are read, because the stored record of an event must be the same on nodes of every release.
func fillRepository(r *Record) *Record {
	if r.GetRepository() != "" || r.GetOutcome() != accepted {
		return r
	}
	switch first, _, _ := strings.Cut(r.GetSubject(), " "); r.GetAction() {
	case "freeze.set", "freeze.end", "retention.run":
		r.Repository = first
	case "quota.set":
		r.Repository = first + "/**"
		if first == meta.EachProject {
			r.Repository = policy.Everything
		}
	}
	return r
}

func (f *filter) matches(r *Record) bool {
	at, names := r.GetTimestamp().AsTime(), []string{"", r.GetUser(), withoutKind(r.GetUser())}
	if r.GetMethod() != "socket" { // users had no kind prefix before the first access rules
		names = append(names, policy.KindUser+r.GetUser())
	}
	ip, _ := netip.ParseAddr(r.GetIp())
	isTag := func(tag string) bool { return policy.MatchesTag([]string{f.GetTag()}, tag) }
	isDigest := func(d string) bool {
		return strings.HasPrefix(d, f.GetDigest()) || strings.HasPrefix(withoutKind(d), f.GetDigest())
	}
	isSubject := func(word string) bool { return withoutKind(word) == withoutKind(f.GetSubject()) }
	return !at.Before(f.since) && at.Before(f.until) && f.hasAction(r.GetAction()) && slices.Contains(names, f.GetUser()) &&
		(f.GetRepository() == "" || (r.GetRepository() != "" && policy.Covers([]string{f.GetRepository()}, r.GetRepository()))) &&
		(f.GetTag() == "" || slices.ContainsFunc(r.GetTags(), isTag)) &&
		(f.GetOutcome() == "" || f.GetOutcome() == r.GetOutcome()) &&
		(f.GetSubject() == "" || slices.ContainsFunc(strings.Fields(r.GetSubject()), isSubject)) &&
		(f.GetCredential() == "" || f.GetCredential() == r.GetCredential()) &&
		(f.GetIp() == "" || f.network.Contains(ip)) &&
		(isDigest(r.GetDigest()) || isDigest(r.GetBefore()))
}
