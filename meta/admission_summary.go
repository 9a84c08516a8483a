package meta

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Values of Summary.Signatures.
const (
	Signed   = "signed"
	Unsigned = "unsigned"
	// Unexamined means that the image has signatures that have not all been verified.
	Unexamined = "pending"
	// Unverified means that the image has signatures, but the policy has no signer for its repository.
	Unverified = "unverified"
)

// Summary is the signature and vulnerability status of an image, independent of admission rules.
type Summary struct {
	// Signatures is Signed, Unsigned, Unexamined or Unverified, or the reason why no signature counts: "revoked",
	// "expired" or "untrusted".
	Signatures string
	// Signers are the names of the signers with a valid signature.
	Signers []string
	// Platforms counts the runnable platforms, if a scanner covers the repository. Of these, Scanned have completed
	// scans and no failed rescan, as in searches, and Unscannable are of a kind that no scanner supports.
	Platforms, Scanned, Unscannable int
	// Outdated counts the scanned platforms whose reports may lack recent vulnerabilities.
	Outdated int
	// Findings counts vulnerabilities by metav1.Severity. Each count is the maximum over all reports, because platforms
	// mostly share their vulnerabilities.
	Findings [metav1.Severity_SEVERITY_CRITICAL + 1]int32
}

// Summary returns the status of an image at now, in Unix nanoseconds. It costs a few lookups for each platform and reads
// no vulnerability rows.
func (v *View) Summary(repository string, d Digest, now int64) (s Summary, err error) {
	if s.Signatures, s.Signers, err = v.signatureStatus(repository, d, now); err != nil {
		return s, err
	}
	scanners, err := v.ScannersOf(repository)
	if err != nil || len(scanners) == 0 {
		return s, err
	}
	platforms, err := v.Platforms(repository, d)
	for _, platform := range platforms {
		var results []scanResult
		for _, scanner := range scanners {
			r, err := v.ReportIn(repository, platform, scanner.GetName())
			if err != nil {
				return s, err
			}
			results = append(results, scanResult{scanner: scanner, report: r})
			s.count(r)
		}
		s.Platforms++
		switch scanStateOf(results) {
		case scanComplete:
			s.Scanned++
			if hasOutdated(results, now) {
				s.Outdated++
			}
		case scanUnsupported:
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

// signatureStatus evaluates signers as a signature policy does, so the signature of an index covers its platforms.
func (v *View) signatureStatus(repository string, d Digest, now int64) (state string, signers []string, err error) {
	ev, best := v.evaluator(repository, now), Unmet
	for _, s := range ev.policy.GetSigners() {
		standing := ev.signedBy(s, d).standing
		best = min(best, standing)
		if standing == Met {
			signers = append(signers, s.GetName())
		}
	}
	switch {
	case best == Met:
		return Signed, signers, v.err
	case ev.findRevocation(d) != nil:
		return "revoked", nil, v.err
	case best == Pending:
		return Unexamined, nil, v.err
	case v.unsigned(repository, d):
		return Unsigned, nil, v.err
	case !slices.ContainsFunc(ev.policy.GetSigners(), func(s *metav1.Signer) bool { return trustedIn(s, repository) }):
		return Unverified, nil, v.err
	}
	judged, err := v.Judged(repository, d, now)
	if slices.ContainsFunc(judged, func(j Judged) bool { return j.Result == "expired" }) {
		return "expired", nil, err
	}
	return "untrusted", nil, err
}

func trustedIn(s *metav1.Signer, repository string) bool {
	return appliesTo(s.GetRepositories(), repository) && !policy.Covers(s.GetExcept(), repository)
}

// Judged is the status of a signature under the current policy and revocations.
type Judged struct {
	Row *metav1.Judgement
	// Signer is the signer's name, or empty if the signature is not from a signer that is trusted in the repository.
	Signer string
	// Result is "valid", "expired", "revoked", "untrusted", "invalid" or Unexamined. Reason says why it is not valid.
	Result, Reason string
}

// Judged returns the existing signatures of an image that its last verification covered, once for each matching signer.
func (v *View) Judged(repository string, d Digest, now int64) (out []Judged, err error) {
	signers := v.policyOf(repository).GetSigners()
	for _, row := range v.verdict(repository, d).GetJudgements() {
		if !v.isAttachedTo(repository, d, Digest(row.GetManifest())) {
			continue
		}
		j := Judged{Row: row, Result: "valid", Reason: row.GetReason()}
		for _, s := range signers {
			if bytes.Equal(s.GetId(), row.GetSigner()) && trustedIn(s, repository) {
				j.Signer = s.GetName()
			}
		}
		revocation, _ := v.Revocation(repository, d, row) // the error is kept in v.err
		switch result := row.GetResult(); {
		case revocation != nil:
			j.Result, j.Reason = "revoked", revocationReason(revocation)
		case outdated(row, now):
			j.Result = Unexamined
		case !isValidSignature(row):
			j.Result = strings.ToLower(strings.TrimPrefix(result.String(), "SIGNATURE_RESULT_"))
		case j.Signer == "":
			j.Result, j.Reason = "untrusted", "its signer is no longer in the policy, or is not trusted in this repository"
		}
		out = append(out, j)
	}
	return out, v.err
}

// Unwatched returns the names of the vulnerability policies in p that have a pattern which no scanner covers.
func (v *View) Unwatched(p *metav1.VerdictPolicy) (gates []string, err error) {
	for _, g := range unwatched(p, v.scannedPatterns()) {
		gates = append(gates, g.GetName())
	}
	return gates, v.err
}

// scannedPatterns returns the patterns of the repositories that have a scanner.
func (r *rows) scannedPatterns() (patterns []string) {
	for _, s := range r.scanners() {
		patterns = append(patterns, s.GetRepositories()...)
		if len(s.GetRepositories()) == 0 {
			return []string{policy.Everything}
		}
	}
	return patterns
}

func unwatched(p *metav1.VerdictPolicy, scanned []string) []*metav1.Gate {
	return slices.DeleteFunc(slices.Clone(p.GetGates()), func(g *metav1.Gate) bool {
		return !slices.ContainsFunc(g.GetRepositories(), func(pattern string) bool { return !policy.Covers(scanned, pattern) })
	})
}

// OldDatabase reports whether a scanner's vulnerability database is older than its configuration allows.
func OldDatabase(s *metav1.Scanner, now int64) bool {
	return isExpired(s, s.GetDatabaseTime(), now)
}

// ScannerProblem describes a scanner that is unavailable or has an outdated database. Otherwise it returns "".
func ScannerProblem(s *metav1.Scanner, now int64) string {
	switch {
	case s.GetTrouble() != "":
		return fmt.Sprintf("scanner %s is unavailable, so vulnerability policies let new images pass, "+
			"or deny them with 'unscanned: deny': %s", s.GetName(), s.GetTrouble())
	case OldDatabase(s, now):
		return fmt.Sprintf("the database of scanner %s was last updated at %s: update it", s.GetName(), units.Time(s.GetDatabaseTime()))
	}
	return ""
}
