package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The results of evaluating a policy rule for an image.
const ruleMet, rulePending, ruleUnmet = "met", "pending", "unmet"

const severityUsage = "critical, high, medium, low, negligible or unknown"

func newPolicyStatus(a *app) *cobra.Command {
	req := &adminv1.ListVerdictsRequest{}
	cmd := newTagResultList(a, req, "status", "List tags and untagged images with their signers, vulnerabilities and policy status",
		"  pontoon policy status 'team/**' --failing")
	cmd.Flags().BoolVar(&req.Failing, "failing", false, "list only images that violate a policy")
	addUnsignedFlag(cmd, req)
	addVulnerabilityFlags(cmd, req)
	return cmd
}

func addUnsignedFlag(cmd *cobra.Command, req *adminv1.ListVerdictsRequest) {
	cmd.Flags().BoolVar(&req.Unsigned, "unsigned", false, "list only images without a valid signature by a signer of the policy")
}

func addVulnerabilityFlags(cmd *cobra.Command, req *adminv1.ListVerdictsRequest) {
	cmd.Flags().StringVar(&req.Severity, "severity", "",
		"list only images with a vulnerability of this `SEVERITY` or higher: "+severityUsage)
	cmd.Flags().StringVar(&req.Vulnerability, "id", "", "list only images with the vulnerability that has this `ID`, such as CVE-2024-3094")
	cmd.PreRunE = nonEmptyFlags("severity", "id")
}

// newTagResultList returns a command that lists the images that req selects, with their signers, vulnerabilities and policy
// status.
func newTagResultList(a *app, req *adminv1.ListVerdictsRequest, name, summary, example string) *cobra.Command {
	req.PageSize, req.Untagged = 1000, true
	return &cobra.Command{
		Use: name + " [REPOSITORY|PATTERN]", Short: summary, Example: example, Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Repositories = cmp.Or(args...)
			if req.GetVulnerability() != "" { // the node reads each tag's vulnerabilities
				req.PageSize = 50
			}
			all, err := callPages(cmd.Context(), a, verdictService, verdictClient.ListVerdicts, req)
			if err != nil {
				return err
			}
			if err := a.warnAboutUnchecked(cmd, req); err != nil {
				verb.Say(cmd.ErrOrStderr(), "warning: cannot count the images that were not checked: %v", err)
			}
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, t := range slices.Concat(all.GetTags(), all.GetUntagged()) {
					rows = append(rows, []string{
						words.ImageName(t),
						shortDigest(t.GetDigest()),
						formatSigners(t),
						formatVulnerabilities(t),
						formatPolicyStatus(t),
					})
				}
				a.writeTable(w, "IMAGE\tDIGEST\tSIGNED\tVULNERABILITIES\tPOLICY", rows)
			})
		},
	}
}

// warnAboutUnchecked counts the images that the filters of req may omit for lack of a result. The console shows the same counts.
func (a *app) warnAboutUnchecked(cmd *cobra.Command, req *adminv1.ListVerdictsRequest) error {
	ctx, w := cmd.Context(), cmd.ErrOrStderr()
	if req.GetSeverity()+req.GetVulnerability() != "" {
		res, err := call(ctx, a, securityService, securityClient.SearchImages,
			&adminv1.SearchImagesRequest{Repositories: req.GetRepositories(), Unscanned: true, PageSize: 1})
		if err != nil {
			return err
		}
		warnAboutImages(w, res.GetCoverage().GetUnscanned()+res.GetCoverage().GetOutdated(), "whose scan is missing or outdated")
	}
	if !req.GetFailing() {
		return nil
	}
	var unchecked int64
	err := forEachPage(func(token string) (string, error) {
		page, err := call(ctx, a, securityService, securityClient.ListViolations,
			&adminv1.ListViolationsRequest{Repositories: req.GetRepositories(), PageSize: req.GetPageSize(), PageToken: token})
		unchecked += page.GetUnchecked()
		return page.GetNextPageToken(), err
	})
	warnAboutImages(w, unchecked, "that may violate a policy, because their scan or verification is missing or outdated")
	return err
}

// shortDigest abbreviates a digest for a table.
func shortDigest(digest string) string { return digest[:min(len(digest), len("sha256:")+12)] }

func formatSigners(t *adminv1.TagVerdict) string {
	if t.GetSigned() == meta.Signed {
		return "by " + strings.Join(t.GetSigners(), ", ")
	}
	return t.GetSigned()
}

// formatVulnerabilities formats the number of vulnerabilities by severity. It returns a plain "none found" only if all
// platforms were scanned.
func formatVulnerabilities(t *adminv1.TagVerdict) string {
	var counts []string
	for s := metav1.Severity_SEVERITY_CRITICAL; s >= 0; s-- {
		if n := t.GetFindings()[meta.SeverityName(s)]; n > 0 {
			counts = append(counts, fmt.Sprint(n, " ", meta.SeverityName(s)))
		}
	}
	switch text := cmp.Or(strings.Join(counts, ", "), "none found"); {
	case t.GetScanned() == 0 && len(counts) > 0:
		return text + ", not fully scanned"
	case t.GetScanned() == 0:
		return "not scanned"
	case t.GetScanned() < t.GetPlatforms():
		return fmt.Sprintf("%s in %d of %d platforms", text, t.GetScanned(), t.GetPlatforms())
	case t.GetOutdated() > 0:
		return text + ", in an outdated scan"
	default:
		return text
	}
}

func formatPolicyStatus(t *adminv1.TagVerdict) string {
	var results []string
	for _, r := range t.GetRulings() {
		if r.GetStanding() != ruleMet {
			results = append(results, r.GetRule()+" "+r.GetStanding())
		} else if strings.HasPrefix(r.GetWhy(), "it passes partly") {
			results = append(results, r.GetRule()+" passes partly scanned")
		} else if r.GetWhy() != "" {
			results = append(results, r.GetRule()+" passes unscanned")
		}
	}
	if len(results) == 0 && len(t.GetRulings()) > 0 {
		return ruleMet
	}
	return verb.Cell(results...)
}
