package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// searchTimeout ends a page of a search, and thoroughTimeout a page for which the caller is willing to wait.
	searchTimeout, thoroughTimeout = 80 * time.Millisecond, 5 * time.Second
	// minExamined is the number of images or tags that a page examines within thoroughTimeout in any case, so that a busy
	// node still completes the search of a small registry in one page.
	minExamined = 250
)

// securityService implements SecurityService. This file has the lists.
type securityService struct {
	ledger  meta.Ledger
	aliases PackageAliases
	// thorough has room for the one search that may run for thoroughTimeout. Others get searchTimeout meanwhile.
	thorough  chan struct{}
	overviews overviewSlots
}

func newSecurityService(c Config, overviews overviewSlots) securityService {
	return securityService{c.Ledger, c.PackageAliases, make(chan struct{}, 1), overviews}
}

// searchRequest is a request for a list across repositories.
type searchRequest interface {
	GetProject() string
	GetRepositories() string
	GetSeverity() string
	GetPageSize() int32
	GetPageToken() string
	GetThorough() bool
}

// startSearch returns the query for a page, and starts its time limit.
type startSearch func() meta.SearchQuery

// search validates the common fields of a request, and calls fn with the caller's view.
func (s securityService) search(
	ctx context.Context, req searchRequest, fn func(callerView, startSearch, metav1.Severity) error,
) error {
	_, patternErr := parsePattern(cmp.Or(req.GetRepositories(), "**"))
	n, sizeErr := pageSize(req.GetPageSize())
	severity, err := severityOf(req.GetSeverity())
	if err := cmp.Or(checkProject(req.GetProject()), patternErr, sizeErr, err); err != nil {
		return err
	}
	timeout := searchTimeout
	if req.GetThorough() {
		select {
		case s.thorough <- struct{}{}:
			defer func() { <-s.thorough }()
			timeout = thoroughTimeout
		default:
		}
	}
	start := func() meta.SearchQuery {
		began, examined := time.Now(), 0
		spent := func() bool {
			examined++
			took := time.Since(began)
			return ctx.Err() != nil || took > thoroughTimeout || (took > timeout && examined > minExamined)
		}
		scope := meta.Scope{Project: req.GetProject(), Pattern: req.GetRepositories()}
		return meta.SearchQuery{Scope: scope, Token: req.GetPageToken(), Size: n, Spent: spent}
	}
	return viewAsCaller(ctx, s.ledger, "", func(v callerView) error { return cmp.Or(fn(v, start, severity), ctx.Err()) })
}

func (s securityService) SearchImages(ctx context.Context, req *adminv1.SearchImagesRequest) (*adminv1.SearchImagesResponse, error) {
	if req.GetUnscanned() && req.GetSearch()+req.GetSeverity() != "" {
		return nil, invalidField(metav1.Noun_NOUN_SCANNER, "unscanned", "cannot be combined with a search or a severity")
	}
	since, err := pulledSince(req.GetPulledDays())
	if err != nil {
		return nil, err
	}
	out, described := &adminv1.SearchImagesResponse{}, advisories{}
	return out, s.search(ctx, req, func(v callerView, start startSearch, severity metav1.Severity) error {
		query := meta.ImageQuery{SearchQuery: start(), Text: req.GetSearch(), Severity: severity, Unscanned: req.GetUnscanned()}
		query.Fixable, query.PulledSince = req.GetFixable(), since
		page, lists, err := s.findImages(ctx, v, query, start)
		if err != nil {
			return err
		}
		var o overview
		err = s.overviews.run(ctx, func() (err error) {
			o, err = v.overview(meta.OverviewQuery{Scope: query.Scope, PulledSince: since, OnlyTotals: true}, time.Now().Add(searchTimeout))
			return err
		})
		if err != nil {
			return err
		}
		out.Coverage = o.coverage
		out.Coverage.Packages = lists
		for _, image := range page.Items {
			converted, describeErr := described.imageOf(v.View, image)
			err = cmp.Or(err, describeErr)
			out.Images = append(out.Images, converted)
		}
		out.NextPageToken, out.Unfinished = page.Next, page.Unfinished
		return err
	})
}

// findImages returns a page of a search. If the search names a package, it also returns the coverage of the package lists.
func (s securityService) findImages(
	ctx context.Context, v callerView, q meta.ImageQuery, start startSearch,
) (page meta.Page[meta.FoundImage], lists *adminv1.PackageCoverage, err error) {
	find := func(aliases meta.PackageAliases) (err error) {
		q.SearchQuery, q.Aliases = start(), aliases // waiting for the package index must not use up the time limit
		page, err = v.Browse(v.rights).Images(q, time.Now().UnixNano())
		return err
	}
	packages, err := meta.SearchedPackages(q.Text)
	switch {
	case err != nil:
	case packages == nil || s.aliases == nil:
		err = find(nil)
	default:
		lists, err = s.aliases.WithAliases(ctx, v.View, v.coversFunc(q.Scope), *packages, find)
	}
	if lists != nil {
		lists.Access = v.accessTo(q.Scope)
	}
	return page, lists, err
}

func (s securityService) ListViolations(ctx context.Context, req *adminv1.ListViolationsRequest) (*adminv1.ListViolationsResponse, error) {
	out, now, filter := &adminv1.ListViolationsResponse{}, time.Now().UnixNano(), &adminv1.ListVerdictsRequest{Severity: req.GetSeverity()}
	return out, s.search(ctx, req, func(v callerView, start startSearch, severity metav1.Severity) (readErr error) {
		q := start()
		q.Tags, q.Untagged = &meta.TagCoverage{}, true
		page, err := meta.Violations(v.Browse(v.rights), q, now, func(repository string, tag meta.TagItem) (*adminv1.TagVerdict, bool) {
			line, err := listedVerdict(v.View, meta.Image{Repository: repository, Tag: tag.Name, Digest: meta.Digest(tag.GetDigest())}, now)
			readErr = cmp.Or(readErr, err)
			return line, matchesVerdictFilter(filter, severity, line)
		})
		out.Tags, out.NextPageToken, out.Unfinished = page.Items, page.Next, page.Unfinished
		out.Access, out.Covered, out.Unchecked = v.accessTo(q.Scope), q.Tags.Tags, q.Tags.Unchecked
		return cmp.Or(err, readErr)
	})
}

func scannedImageOf(image meta.FoundImage) *adminv1.ScannedImage {
	out := &adminv1.ScannedImage{
		Repository: image.Repository, Digest: image.Digest.String(), Tags: image.Tags, Truncated: image.Truncated, Platform: image.Platform,
		Outcome: worstOutcome(image), Findings: map[string]int32{}, More: image.More,
		Encrypted: slices.ContainsFunc(image.Reports, meta.IsEncryptedReport), LastPull: timestampOf(image.LastPull),
	}
	for _, index := range image.Indexes {
		out.Indexes = append(out.Indexes, index.String())
	}
	var scanned int64
	for _, r := range image.Reports {
		if r.GetOutcome() != metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE {
			scanned = max(scanned, r.GetScanned().GetWallTime())
		}
		counts := map[string]int32{}
		for _, c := range r.GetCounts() {
			name := meta.SeverityName(c.GetSeverity())
			counts[name] += c.GetCount()
			out.Findings[name] = max(out.GetFindings()[name], counts[name])
		}
	}
	out.Scanned = timestampOf(scanned)
	for _, f := range image.Matches {
		out.Vulnerabilities = append(out.Vulnerabilities, vulnerabilityOf(f.Finding, f.Finding, f.Exemption))
	}
	return out
}

// worstOutcome summarizes the reports of an image's scanners.
func worstOutcome(image meta.FoundImage) string {
	if image.IsUnsupported() {
		return outcomeName(metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE)
	}
	for _, outcome := range []metav1.ScanOutcome{
		metav1.ScanOutcome_SCAN_OUTCOME_FAILED, metav1.ScanOutcome_SCAN_OUTCOME_UNSPECIFIED, metav1.ScanOutcome_SCAN_OUTCOME_DONE,
	} {
		if slices.ContainsFunc(image.Reports, func(r *metav1.Report) bool { return r.GetOutcome() == outcome }) {
			return outcomeName(outcome)
		}
	}
	return "none"
}

func outcomeName(outcome metav1.ScanOutcome) string {
	if outcome == metav1.ScanOutcome_SCAN_OUTCOME_UNSPECIFIED {
		return pending
	}
	return strings.ToLower(strings.TrimPrefix(outcome.String(), "SCAN_OUTCOME_"))
}

// vulnerabilityOf converts a vulnerability. statement holds its VEX status.
func vulnerabilityOf(f, statement *metav1.Finding, exemption string) *adminv1.Vulnerability {
	return &adminv1.Vulnerability{
		Id: f.GetId(), Severity: meta.SeverityName(f.GetSeverity()), Package: f.GetPackage(), Version: f.GetVersion(), Fixed: f.GetFixed(),
		Title: f.GetTitle(), Link: f.GetLink(), FirstSeen: timestampOf(f.GetFirstSeen()), Exemption: exemption,
		Vex: statement.GetVex(), VexHonoured: statement.GetVexHonoured(),
	}
}
