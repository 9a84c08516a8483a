package admin

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rankProjects, rankImages, rankVulnerabilities = "projects", "images", "vulnerabilities"

	// overviewTimeout limits the time in which a request reads the scan results that are not in memory. The next request
	// continues there. An export fails unless it is complete, so it has a longer limit.
	overviewTimeout, overviewExportTimeout = 150 * time.Millisecond, 2 * time.Second
	maxPulledDays                          = 3650
	// maxOverviews limits the overviews that are computed at once, because each needs some MiB in a large registry.
	maxOverviews = 2
)

// overviewService implements SecurityOverviewService.
type overviewService struct {
	ledger meta.Ledger
	slots  overviewSlots
}

// overviewSlots has room for maxOverviews. Searches share it, because their coverage is an overview.
type overviewSlots chan struct{}

func (s overviewSlots) run(ctx context.Context, compute func() error) error {
	select {
	case s <- struct{}{}:
		defer func() { <-s }()
		return compute()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// pulledSince converts the filter pulled_days to a wall time, or to 0 if it is not set.
func pulledSince(days int32) (int64, error) {
	switch {
	case days < 0 || days > maxPulledDays:
		return 0, invalidField(metav1.Noun_NOUN_SCANNER, "pulled_days", "got %d, expected 1 to %d, or 0 for all", days, maxPulledDays)
	case days == 0:
		return 0, nil
	}
	return time.Now().UTC().AddDate(0, 0, -int(days)).UnixNano(), nil
}

func checkRanking(name string) error {
	if name != rankProjects && name != rankImages && name != rankVulnerabilities {
		return invalidField(metav1.Noun_NOUN_SCANNER, "ranking", "got %.40q, expected projects, images or vulnerabilities", name)
	}
	return nil
}

func (s overviewService) compute(ctx context.Context, f *adminv1.SecurityFilter, timeout time.Duration) (o overview, err error) {
	severity, severityErr := severityOf(f.GetSeverity())
	since, daysErr := pulledSince(f.GetPulledDays())
	if err := cmp.Or(checkProject(f.GetProject()), severityErr, daysErr); err != nil {
		return o, err
	}
	deadline := time.Now().Add(timeout)
	q := meta.OverviewQuery{Scope: meta.Scope{Project: f.GetProject()}, Severity: severity, Fixable: f.GetFixable(), PulledSince: since}
	err = s.slots.run(ctx, func() error {
		return viewAsCaller(ctx, s.ledger, "", func(v callerView) (err error) {
			o, err = v.overview(q, deadline)
			return err
		})
	})
	return o, err
}

func (s overviewService) GetSecurityOverview(
	ctx context.Context, req *adminv1.GetSecurityOverviewRequest,
) (*adminv1.GetSecurityOverviewResponse, error) {
	n, err := pageSize(req.GetPageSize())
	if err := cmp.Or(err, checkRanking(cmp.Or(req.GetRanking(), rankImages))); err != nil {
		return nil, err
	}
	from, err := strconv.ParseUint(cmp.Or(req.GetPageToken(), "0"), 10, 30)
	if err != nil || (from > 0 && req.GetRanking() == "") {
		return nil, invalidField(metav1.Noun_NOUN_CURSOR, "page_token",
			"got %.40q, expected a token from this list: start at the first page", req.GetPageToken())
	}
	o, err := s.compute(ctx, req.GetFilter(), overviewTimeout)
	if err != nil {
		return nil, err
	}
	out := &adminv1.GetSecurityOverviewResponse{
		Totals: securityTotalsOf(&o.Totals), Incomplete: o.Incomplete, Coverage: o.coverage,
		Projects: int64(len(o.Projects)), Vulnerabilities: int64(len(o.Findings)),
	}
	if next := int(from) + n; next < rankingLength(o, req.GetRanking()) {
		out.NextPageToken = strconv.Itoa(next)
	}
	out.Rankings, err = s.page(ctx, o, req.GetRanking(), int(from), n, false)
	return out, err
}

func (s overviewService) ExportSecurityOverview(
	ctx context.Context, req *adminv1.ExportSecurityOverviewRequest, to *connect.ServerStream[adminv1.ExportSecurityOverviewResponse],
) error {
	ranking := cmp.Or(req.GetRanking(), rankImages)
	if err := checkRanking(ranking); err != nil {
		return err
	}
	o, err := s.compute(ctx, req.GetFilter(), overviewExportTimeout)
	if err != nil {
		return err
	}
	if o.Incomplete {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_SCANNER,
			"this node is still reading scan results, so the export would be incomplete: try again in a minute")
	}
	length := max(1, rankingLength(o, ranking)) // an empty ranking needs a message for its coverage
	for from := 0; from < length; from += defaultPageSize {
		page, err := s.page(ctx, o, ranking, from, defaultPageSize, true)
		if err != nil {
			return err
		}
		if err := to.Send(&adminv1.ExportSecurityOverviewResponse{Rankings: page, Coverage: o.coverage}); err != nil {
			return err
		}
	}
	return nil
}

func rankingLength(o overview, ranking string) int {
	lengths := map[string]int{rankProjects: len(o.Projects), rankImages: int(o.Totals.Vulnerable), rankVulnerabilities: len(o.Findings)}
	return lengths[ranking]
}

// page returns n entries of one ranking, or of each if ranking is empty. It opens its own view, so that a slow reader of an
// export holds none.
func (s overviewService) page(
	ctx context.Context, o overview, ranking string, from, n int, exporting bool,
) (*adminv1.SecurityRankings, error) {
	end := func(name string) int {
		if cmp.Or(ranking, name) != name {
			return 0
		}
		return min(from+n, rankingLength(o, name))
	}
	out := &adminv1.SecurityRankings{}
	for i := from; i < end(rankProjects); i++ {
		out.Projects = append(out.Projects, securityTotalsOf(o.Projects[i]))
	}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		v.SkipHotRows()
		described := advisories{}
		for i := from; i < end(rankImages); i++ {
			found, counts, err := o.Image(v.View, i)
			if err == nil && found.Digest == "" {
				continue
			}
			if err == nil && !exporting {
				err = o.AddWorst(v.View, &found, time.Now().UnixNano())
			}
			image, describeErr := described.imageOf(v.View, found)
			if err := cmp.Or(err, describeErr); err != nil {
				return err
			}
			if exporting {
				image.Outcome = "" // reading the reports would take most of the time
			}
			image.Findings = bySeverityName[int32](counts)
			out.Images = append(out.Images, image)
		}
		for i := from; i < end(rankVulnerabilities); i++ {
			f := o.Findings[i]
			details := &adminv1.Vulnerability{Id: f.ID, Package: f.Package, Severity: meta.SeverityName(f.Severity)}
			if err := (advisories{}).add(v.View, f.Scanner, details); err != nil {
				return err
			}
			out.Vulnerabilities = append(out.Vulnerabilities,
				&adminv1.WidespreadVulnerability{Vulnerability: details, Images: int64(f.Images), Fixable: int64(f.Fixable)})
		}
		return nil
	})
}

func securityTotalsOf(t *meta.OverviewTotals) *adminv1.SecurityTotals {
	return &adminv1.SecurityTotals{
		Project: t.Project, Images: t.Images, Vulnerable: t.Vulnerable, Unscanned: t.Unscanned, Findings: bySeverityName[int64](t.Findings),
	}
}

func bySeverityName[N int32 | int64](counts meta.SeverityCounts) map[string]N {
	out := map[string]N{}
	for severity, n := range counts {
		if n > 0 {
			out[meta.SeverityName(metav1.Severity(severity))] = N(n)
		}
	}
	return out
}

// advisories holds the CVSS scores of the vulnerabilities that one response has described, by scanner and ID.
type advisories map[[2]string]float64

// add sets a vulnerability's score, and its description unless the response has that already.
func (a advisories) add(v *meta.View, scanner string, to *adminv1.Vulnerability) error {
	key := [2]string{scanner, to.GetId()}
	if _, described := a[key]; !described {
		row, err := v.Advisory(scanner, to.GetId())
		if err != nil {
			return err
		}
		a[key], to.Description = float64(row.GetCvssTenths())/10, row.GetDescription()
	}
	to.Cvss = a[key]
	return nil
}

// imageOf is like scannedImageOf, and adds scores and descriptions.
func (a advisories) imageOf(v *meta.View, image meta.FoundImage) (out *adminv1.ScannedImage, err error) {
	out = scannedImageOf(image)
	for i, f := range image.Matches {
		err = cmp.Or(err, a.add(v, f.Scanner, out.GetVulnerabilities()[i]))
	}
	return out, err
}
