package meta

import (
	"bytes"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// What a Summary says of signatures.
const (
	Signed   = "signed"
	Unsigned = "unsigned"
	// Unexamined: it has signatures, and no verdict that has seen them all.
	Unexamined = "pending"
	// Unverified: it has signatures, and the policy has no signer for its repository to hold them against.
	Unverified = "unverified"
)

// Summary is an image in a few figures, whatever rules there are.
type Summary struct {
	// Signatures is Signed, Unsigned, Unexamined or Unverified, or why none counts: revoked, expired or untrusted.
	Signatures string
	// Signers vouch for it, by name.
	Signers []string
	// Platforms can be scanned, and a scanner is for them. Scanned of them have a report of a scan that was done, and
	// Unscannable are of a kind that no scanner reads.
	Platforms, Scanned, Unscannable int
	// Findings counts by metav1.Severity. Each count is the highest of any one report, since platforms mostly have the same.
	Findings [metav1.Severity_SEVERITY_CRITICAL + 1]int32
}

// Summary costs a few lookups for each platform, and reads no finding. now is in Unix nanoseconds.
func (v *View) Summary(repository string, d Digest, now int64) (s Summary, err error) {
	if s.Signatures, s.Signers, err = v.vouchedBy(repository, d, now); err != nil {
		return s, err
	}
	scanners, err := v.ScannersOf(repository)
	if err != nil || len(scanners) == 0 {
		return s, err
	}
	platforms, err := v.Platforms(repository, d)
	for _, platform := range platforms {
		scanned, unscannable := false, true
		for _, scanner := range scanners {
			r, err := v.ReportIn(repository, platform, scanner.GetName())
			if err != nil {
				return s, err
			}
			scanned = scanned || r.GetScanned() != nil && !unsupported(r)
			unscannable = unscannable && unsupported(r)
			s.count(r)
		}
		switch s.Platforms++; {
		case scanned:
			s.Scanned++
		case unscannable:
			s.Unscannable++
		}
	}
	return s, err
}

func (s *Summary) count(r *metav1.Report) {
	for severity := range s.Findings {
		var n int32
		for _, c := range r.GetCounts() {
			if int(c.GetSeverity()) == severity {
				n += c.GetCount()
			}
		}
		s.Findings[severity] = max(s.Findings[severity], n)
	}
}

// vouchedBy hears the signers as a requirement does, so the signature of an index covers its platforms.
func (v *View) vouchedBy(repository string, d Digest, now int64) (state string, signers []string, err error) {
	j, best := v.judging(repository, now), Unmet
	for _, s := range v.verdicts.GetSigners() {
		standing := j.covered(s, d).standing
		if best = min(best, standing); standing == Met {
			signers = append(signers, s.GetName())
		}
	}
	switch {
	case best == Met:
		return Signed, signers, v.err
	case j.takenBack(d) != nil:
		return "revoked", nil, v.err
	case best == Pending:
		return Unexamined, nil, v.err
	case v.unsigned(repository, d):
		return Unsigned, nil, v.err
	case !slices.ContainsFunc(v.verdicts.GetSigners(), func(s *metav1.Signer) bool { return vouchesIn(s, repository) }):
		return Unverified, nil, v.err
	}
	judged, err := v.Judged(repository, d, now)
	if slices.ContainsFunc(judged, func(j Judged) bool { return j.Result == "expired" }) {
		return "expired", nil, err
	}
	return "untrusted", nil, err
}

func vouchesIn(s *metav1.Signer, repository string) bool {
	return reaches(s.GetRepositories(), repository) && !policy.Covers(s.GetExcept(), repository)
}

// Judged is a signature as the present policy and revocations see it.
type Judged struct {
	Row *metav1.Judgement
	// Signer is a name; empty for a signature of nobody who vouches in that repository.
	Signer string
	// Result is valid, expired, revoked, untrusted, invalid or Unexamined, and Reason says why it is not valid.
	Result, Reason string
}

// Judged answers the signatures that an image has and its last verdict saw, once for each signer whose they are.
func (v *View) Judged(repository string, d Digest, now int64) (out []Judged, err error) {
	for _, row := range v.verdict(repository, d).GetJudgements() {
		if !v.attached(repository, d, Digest(row.GetManifest())) {
			continue
		}
		j := Judged{Row: row, Result: "valid", Reason: row.GetReason()}
		for _, s := range v.verdicts.GetSigners() {
			if bytes.Equal(s.GetId(), row.GetSigner()) && vouchesIn(s, repository) {
				j.Signer = s.GetName()
			}
		}
		revocation, _ := v.Revocation(repository, d, row) // v.err stays
		switch result := row.GetResult(); {
		case revocation != nil:
			j.Result, j.Reason = "revoked", revokedWhy(revocation)
		case outdated(row, now):
			j.Result = Unexamined
		case !valid(row):
			j.Result = strings.ToLower(strings.TrimPrefix(result.String(), "SIGNATURE_RESULT_"))
		case j.Signer == "":
			j.Result, j.Reason = "untrusted", "its signer is no longer in the policy, or is not trusted in this repository"
		}
		out = append(out, j)
	}
	return out, v.err
}

// TagCursor is the last tag that a walk has seen; zero begins.
type TagCursor struct{ Repository, Tag string }

// WalkTags calls each with up to n tags after the cursor, in the repositories that begin with prefix and that takes accepts. It
// leaves out the tags of signatures. Those, and repositories, count towards n. done says that there are no more.
func (v *View) WalkTags(at *TagCursor, prefix string, takes func(repository string) bool, n int, each func(repository string, tag TagItem) error) (done bool, err error) {
	if at.Repository < prefix {
		*at = TagCursor{Repository: prefix} // which may be a name
	}
	for ; n > 0; n-- {
		if at.Repository != "" && takes(at.Repository) {
			tags, more, err := v.Tags(at.Repository, at.Tag, n)
			if err != nil && KindOf(err) != metav1.Kind_KIND_UNKNOWN {
				return false, err
			}
			for _, tag := range tags {
				if at.Tag, n = tag.Name, n-1; SubjectOfTag(tag.Name) != "" {
					continue
				}
				if err := each(at.Repository, tag); err != nil {
					return false, err
				}
			}
			if more {
				return false, nil
			}
		}
		names, _, err := v.Repositories(at.Repository, 1)
		if err != nil || len(names) == 0 || !strings.HasPrefix(names[0], prefix) {
			return true, err
		}
		*at = TagCursor{Repository: names[0]}
	}
	return false, nil
}

// Unwatched names the gates of a policy that have a pattern which no scanner covers.
func (v *View) Unwatched(p *metav1.VerdictPolicy) (gates []string, err error) {
	scanners, err := v.Scanners()
	var scanned []string
	for _, s := range scanners {
		if scanned = append(scanned, s.GetRepositories()...); len(s.GetRepositories()) == 0 {
			return nil, err
		}
	}
	for _, g := range p.GetGates() {
		if slices.ContainsFunc(g.GetRepositories(), func(pattern string) bool { return !policy.Covers(scanned, pattern) }) {
			gates = append(gates, g.GetName())
		}
	}
	return gates, err
}

// OldDatabase says whether a scanner's database is beyond the age that its settings allow.
func OldDatabase(s *metav1.Scanner, now int64) bool {
	return s.GetDatabaseTime() != 0 && s.GetDatabaseAge() != 0 && now-s.GetDatabaseTime() > s.GetDatabaseAge()
}
