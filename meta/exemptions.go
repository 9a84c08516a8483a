package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// MaxExemption is for how many nanoseconds one may be set: what somebody forgets must end by itself.
	MaxExemption = 400 * units.Day
	// maxExemptions bounds those of one project, and those of everything: each is one row.
	maxExemptions = 500
)

func exemptionKey(k []byte, pattern string) []byte {
	first, _, _ := strings.Cut(pattern, "/")
	return nameKey(k, rangeExemption, first)
}

// exemptions are those in the row of a name or pattern, sorted by byVulnerability. Some may be over.
func (r *rows) exemptions(pattern string) []*metav1.Exemption {
	return lookup[metav1.Exemptions](r, exemptionKey(r.key[:0], pattern)).GetExemptions()
}

func byVulnerability(e *metav1.Exemption, id string) int {
	return strings.Compare(strings.ToUpper(e.GetId()), strings.ToUpper(id))
}

// untitled cuts off the title that some scanners put behind an id, as in "RHSA-2023:5455: glibc security update".
func untitled(id string) string {
	id, _, _ = strings.Cut(id, ": ")
	return id
}

// ExemptionID is what exempts a finding of this id, as it may stand in a command that people paste into a shell; else "ID".
func ExemptionID(id string) string {
	if id = untitled(id); id == "" || strings.Trim(strings.ToLower(id), "abcdefghijklmnopqrstuvwxyz0123456789-_.:") != "" || id[0] == '-' {
		return "ID"
	}
	return id
}

// exemption returns the exemption in a row that covers a finding in a platform of an image, or nil.
func (j *judging) exemption(all []*metav1.Exemption, image, platform Digest, f *metav1.Finding) *metav1.Exemption {
	id := untitled(f.GetId())
	i, _ := slices.BinarySearchFunc(all, id, byVulnerability)
	for ; i < len(all) && byVulnerability(all[i], id) == 0; i++ {
		e, only := all[i], Digest(all[i].GetDigest())
		if j.now < e.GetUntil() && policy.Covers([]string{e.GetRepositories()}, j.repository) && cmp.Or(e.GetPackage(), f.GetPackage()) == f.GetPackage() &&
			(only == "" || only == image || only == platform || j.contains(only, platform)) {
			return e
		}
	}
	return nil
}

// contains reports whether an index contains a platform. Tag moves before version 10 do not look into nested indexes.
func (j *judging) contains(index, platform Digest) bool {
	return j.has(childKey(nil, j.repository, platform, index)) || j.strict() && slices.Contains(j.lineage(platform).all, index)
}

// Exemption answers one that covers a finding in a platform of an image at a wall time, nil if none does.
func (v *View) Exemption(repository string, image, platform Digest, f *metav1.Finding, now int64) (*metav1.Exemption, error) {
	j := v.judging(repository, now)
	return cmp.Or(j.exemption(v.exemptions(repository), image, platform, f), j.exemption(v.exemptions(policy.Everything), image, platform, f)), v.err
}

// Exemptions lists those that are not over at a wall time, by project and vulnerability.
func (v *View) Exemptions(now int64) (all []*metav1.Exemption, err error) {
	v.scan(oneRow(nil, rangeExemption), nil, func(k, value []byte) bool {
		row := &metav1.Exemptions{}
		v.decode(k, value, row)
		all = append(all, row.GetExemptions()...)
		return true
	})
	return slices.DeleteFunc(all, func(e *metav1.Exemption) bool { return e.GetUntil() <= now }), v.err
}

func checkExemption(e *metav1.Exemption, now int64) error {
	if len(e.GetDigest()) > 0 {
		if _, err := UnpackDigest(e.GetDigest()); err != nil {
			return err
		}
	}
	switch id := e.GetId(); {
	case id == "" || len(id) > maxName || strings.ContainsFunc(id, func(r rune) bool { return r <= ' ' || r > '~' || r == '*' || r == ',' }):
		return invalid(metav1.Noun_NOUN_VERDICT, "exemption: got %.80q, expected the id of one vulnerability, such as CVE-2024-3094", id)
	case strings.ContainsFunc(e.GetName(), unicode.IsControl):
		return invalid(metav1.Noun_NOUN_VERDICT, "name of the exemption: got %.80q, expected one line", e.GetName())
	case len(e.GetPackage()) > maxName:
		return invalid(metav1.Noun_NOUN_VERDICT, "exemption: got a package of %d bytes, at most %d are accepted", len(e.GetPackage()), maxName)
	case e.GetUntil() <= now || e.GetUntil() > now+MaxExemption:
		return invalid(metav1.Noun_NOUN_VERDICT, "exemption: expected an end in the future, within %s", units.Duration(MaxExemption))
	}
	return checkReason(e.GetReason())
}

// includes says whether an exemption is about all that another of the same pattern is.
func includes(e, other *metav1.Exemption) bool {
	return byVulnerability(e, other.GetId()) == 0 && cmp.Or(e.GetPackage(), other.GetPackage()) == other.GetPackage() &&
		cmp.Or(Digest(e.GetDigest()), Digest(other.GetDigest())) == Digest(other.GetDigest())
}

// setExemption also forgets those of its row that are over.
func (t *change) setExemption(c *metav1.SetExemption) (*metav1.Result, error) {
	e := &metav1.Exemption{}
	proto.Merge(e, c.GetExemption())
	name, pattern := e.GetName(), e.GetRepositories()
	if err := policy.CheckPattern(pattern); err != nil {
		return nil, invalid(metav1.Noun_NOUN_VERDICT, "exemption: %v", err)
	}
	if err := checkName(metav1.Noun_NOUN_VERDICT, "name of the exemption", name); err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(t.exemptions(pattern), func(o *metav1.Exemption) bool { return o.GetUntil() <= t.wall })
	var was *metav1.Exemption
	if i := slices.IndexFunc(all, func(o *metav1.Exemption) bool { return o.GetName() == name && o.GetRepositories() == pattern }); i >= 0 {
		was = all[i]
		all = slices.Delete(all, i, i+1)
	}
	switch err := checkExemption(e, t.wall); {
	case e.GetUntil() == 0 && was == nil:
		return nil, unknown(metav1.Noun_NOUN_VERDICT, "exemption %.80q of %s: not found, or expired", name, pattern)
	case e.GetUntil() == 0:
		t.event(&metav1.Event{Action: metav1.Action_ACTION_END_EXEMPTION, Repository: pattern, Subject: name})
	case err != nil:
		return nil, err
	case was != nil && !includes(e, was): // the usual name is that of the vulnerability, whatever the image
		return nil, conflict(metav1.Noun_NOUN_VERDICT, "exemption %.80q of %s: applies to another vulnerability, image or package, and would be "+
			"replaced: choose another --name, or delete that exemption first", name, pattern)
	case len(all) >= maxExemptions:
		return nil, tooLarge(metav1.Noun_NOUN_VERDICT, "exemption: the project has the maximum of %d: delete some, or use a pattern", len(all))
	default:
		e.Set = t.stamp()
		i, _ := slices.BinarySearchFunc(all, e.GetId(), byVulnerability)
		all = slices.Insert(all, i, e)
		t.event(&metav1.Event{
			Action: metav1.Action_ACTION_EXEMPT, Repository: pattern, After: e.GetDigest(),
			Subject: fmt.Sprintf("%s: %s for %ds: %s", name, strings.TrimSpace(e.GetId()+" "+e.GetPackage()), (e.GetUntil()-t.wall)/units.Second, e.GetReason()),
		})
	}
	if key := exemptionKey(nil, pattern); len(all) == 0 {
		t.del(key)
	} else {
		t.put(key, &metav1.Exemptions{Exemptions: all})
	}
	return nil, nil
}
