package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// verdictService implements VerdictService, the API of signature and vulnerability policies. This file has the list
// method.
type verdictService struct {
	historyService
	signatures *Signatures
}

func newVerdictService(c Config, history historyService) adminv1connect.VerdictServiceHandler {
	if c.Signatures == nil {
		return adminv1connect.UnimplementedVerdictServiceHandler{}
	}
	return verdictService{history, c.Signatures}
}

func (s verdictService) ListVerdicts(ctx context.Context, req *adminv1.ListVerdictsRequest) (*adminv1.ListVerdictsResponse, error) {
	in, patternErr := parsePattern(cmp.Or(req.GetRepositories(), policy.Everything))
	n, tooLarge := pageSize(req.GetPageSize())
	minSeverity, err := severityOf(req.GetSeverity())
	if err := cmp.Or(patternErr, tooLarge, err); err != nil {
		return nil, err
	}
	set := meta.TaggedImages
	if req.GetUntagged() {
		set = meta.ListedImages
	}
	var at meta.TagCursor
	at.Repository, at.Tag, _ = strings.Cut(req.GetPageToken(), ":")
	out, now, throttle := &adminv1.ListVerdictsResponse{}, time.Now().UnixNano(), s.throttle(ctx)
	if req.GetPageToken() == "" {
		throttle = s.throttleIfLong(ctx)
	}
	return out, viewAsCaller(ctx, s.ledger, in.name(), func(v callerView) error {
		include := func(name string) bool { return in.covers(name) && v.rights.Allows(policy.Pull, name) }
		each := func(image meta.Image) error {
			line, err := listedVerdict(v.View, image, now)
			keep := err == nil && matchesVerdictFilter(req, minSeverity, line)
			if keep && req.GetVulnerability() != "" {
				keep, err = hasFinding(v.View, image.Repository, image.Digest, req.GetVulnerability(), throttle)
			}
			if keep && image.Untagged {
				out.Untagged = append(out.Untagged, line)
			} else if keep {
				out.Tags = append(out.Tags, line)
			}
			return cmp.Or(err, throttle())
		}
		prefixes := v.Browse(v.rights).Prefixes(policy.Pull, meta.Scope{Pattern: string(in)})
		walk := func(n int) (done bool, err error) {
			if next := prefixes.From(at.Repository); next != at.Repository {
				at = meta.TagCursor{Repository: next}
			}
			return v.WalkImages(&at, set, in.prefix(), include, n, each)
		}
		done, err := walk(n)
		for !done && err == nil && !include(at.Repository) { // a page token must not reveal a hidden repository
			done, err = walk(1)
		}
		if !done {
			out.NextPageToken = at.Repository + ":" + at.Tag
		}
		if err == nil && req.GetPageToken() == "" && v.rights.Allows(policy.Pull, string(in)) {
			return in.checkMatches(v.View) // an empty result would suggest that no tag has a problem
		}
		return err
	})
}

// severityOf parses the minimum severity of a request. An empty string is the lowest severity.
func severityOf(word string) (metav1.Severity, error) {
	severity, ok := meta.ParseSeverity(cmp.Or(word, "unknown"))
	if !ok {
		return 0, invalidField(metav1.Noun_NOUN_VERDICT, "severity",
			"got %.40q, expected critical, high, medium, low, negligible or unknown", word)
	}
	return severity, nil
}

func matchesVerdictFilter(req *adminv1.ListVerdictsRequest, minSeverity metav1.Severity, line *adminv1.TagVerdict) bool {
	severe := req.GetSeverity() == ""
	for s := minSeverity; s <= metav1.Severity_SEVERITY_CRITICAL; s++ {
		severe = severe || line.GetFindings()[meta.SeverityName(s)] > 0
	}
	return severe &&
		(!req.GetUnsigned() || line.GetSigned() != meta.Signed) &&
		(!req.GetFailing() || worstStanding(line.GetRulings()) == unmet)
}

func hasFinding(v *meta.View, repository string, d meta.Digest, id string, throttle func() error) (found bool, err error) {
	err = eachReport(v, repository, d, func(platform meta.Digest, scanner string) error {
		for after, more := (*metav1.Finding)(nil), true; more && !found; {
			page, next, err := v.Findings(platform, scanner, after, maxPageSize)
			if err := cmp.Or(err, throttle()); err != nil {
				return err
			}
			for _, after = range page {
				found = found || strings.EqualFold(after.GetId(), strings.TrimSpace(id))
			}
			more = next
		}
		return nil
	})
	return found, err
}

// eachReport calls each for every platform and scanner for which an image has or will get a report.
func eachReport(v *meta.View, repository string, d meta.Digest, each func(platform meta.Digest, scanner string) error) error {
	scanners, readErr := v.ScannersOf(repository)
	platforms, err := v.Platforms(repository, d)
	if err := cmp.Or(readErr, err); err != nil {
		return err
	}
	for _, platform := range platforms {
		for _, scanner := range scanners {
			if err := each(platform, scanner.GetName()); err != nil {
				return err
			}
		}
	}
	return nil
}

// tagVerdict returns the summary of an image and the result of each policy rule for tag. If tag is "", it evaluates all
// rules of the repository.
func tagVerdict(v *meta.View, repository, tag string, d meta.Digest, now int64) (*adminv1.TagVerdict, error) {
	out, readErr := tagSummary(v, repository, tag, d, now)
	rulings, err := v.Rulings(repository, tag, d, now)
	out.Rulings = rulingsOf(rulings)
	return out, cmp.Or(readErr, err)
}

// listedVerdict is like tagVerdict, with the rules of imageRulings.
func listedVerdict(v *meta.View, image meta.Image, now int64) (line *adminv1.TagVerdict, err error) {
	line, _ = tagSummary(v, image.Repository, image.Tag, image.Digest, now) // the View retains a storage error
	line.Rulings, err = imageRulings(v, image, now)
	return line, err
}

// imageRulings evaluates the rules of an image's tag, or those of a pull by digest if it has none.
func imageRulings(v *meta.View, image meta.Image, now int64) ([]*adminv1.Ruling, error) {
	if image.Tag == "" {
		all, err := v.RulingsByDigest(image.Repository, image.Digest, now)
		return rulingsOf(all), err
	}
	all, err := v.Rulings(image.Repository, image.Tag, image.Digest, now)
	return rulingsOf(all), err
}

// tagSummary is like tagVerdict without the rules, so it reads no vulnerabilities.
func tagSummary(v *meta.View, repository, tag string, d meta.Digest, now int64) (*adminv1.TagVerdict, error) {
	sum, err := v.Summary(repository, d, now)
	out := &adminv1.TagVerdict{
		Repository: repository, Tag: tag, Digest: d.String(), Signed: sum.Signatures, Signers: sum.Signers,
		Platforms: int32(sum.Platforms), Scanned: int32(sum.Scanned), Outdated: int32(sum.Outdated), Findings: map[string]int32{},
	}
	for severity, n := range sum.Findings {
		if n > 0 {
			out.Findings[meta.SeverityName(metav1.Severity(severity))] = n
		}
	}
	return out, err
}

// The API's names for the values of meta.Compliance.
const met, pending, unmet = "met", "pending", "unmet"

func rulingsOf(all []meta.Ruling) (out []*adminv1.Ruling) {
	for _, r := range all {
		ruling := &adminv1.Ruling{
			Rule:                    r.Rule,
			Kind:                    "require",
			Standing:                [...]string{meta.Met: met, meta.Pending: pending, meta.Unmet: unmet}[r.Standing],
			Why:                     r.Why,
			RefusesPulls:            r.RefusePulls,
			Exempt:                  int32(r.Exempt),
			InGrace:                 int32(r.InGrace),
			Signers:                 r.Signers,
			DeniesUnscanned:         r.DenyUnscanned,
			Unscanned:               r.Unscanned,
			DeniesProjectExemptions: r.DenyProjectExemptions,
		}
		if r.Gate {
			ruling.Kind = "gate"
		}
		for _, f := range r.Findings {
			if !slices.Contains(ruling.GetFindings(), f.GetId()) {
				ruling.Findings = append(ruling.Findings, f.GetId())
			}
		}
		out = append(out, ruling)
	}
	return out
}

func worstStanding(rulings []*adminv1.Ruling) string {
	standing := met
	for _, r := range rulings {
		if r.GetStanding() != met && standing != unmet {
			standing = r.GetStanding()
		}
	}
	return standing
}
