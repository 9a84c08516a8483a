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
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (s securityService) RequestScan(ctx context.Context, req *adminv1.RequestScanRequest) (*adminv1.RequestScanResponse, error) {
	if (req.GetProject() == "") == (req.GetRepositories() == "") {
		return nil, invalidField(metav1.Noun_NOUN_SCANNER, "scan", "expected either a project, or a repository or pattern")
	}
	in, err := parsePattern(cmp.Or(req.GetRepositories(), req.GetProject()+"/**"))
	if err := cmp.Or(checkProject(req.GetProject()), err); err != nil {
		return nil, err
	}
	if req.GetReference() != "" && in.name() == "" {
		return nil, invalidField(metav1.Noun_NOUN_SCANNER, "scan", "got a tag or digest with %s, expected one repository", in)
	}
	row, out := &metav1.ScanRequest{Repositories: string(in)}, &adminv1.RequestScanResponse{}
	c := &metav1.Command{Kind: &metav1.Command_RequestScan{RequestScan: &metav1.RequestScan{Request: row}}}
	err = viewAsCaller(ctx, s.ledger, string(in), func(v callerView) (err error) {
		// The default project also has the repositories without a slash, which only ** matches.
		project := req.GetProject()
		if project != "" && project == meta.ProjectOf(project) && v.rights.Allows(policy.Push, policy.Everything) {
			row.Repositories, row.Project = policy.Everything, project
		}
		if req.GetReference() != "" {
			if row.Digest, err = v.scannableImage(in.name(), req.GetReference()); err != nil {
				return err
			}
		}
		if _, err := v.try(ctx, c); err != nil { // keep a rejected command out of the log
			return err
		}
		scanners, err := v.ScannersFor(row)
		for _, scanner := range scanners {
			if scanner.GetTrouble() != "" {
				out.Warnings = append(out.Warnings, "the scanner "+scanner.GetName()+" is down, and will scan when it is back")
			}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	result, err := propose(ctx, s.ledger, c)
	out.Scan, out.Existed = pendingScanOf(row), result.GetCount().GetRows() == 0
	out.Scan.Requested = timestampOf(time.Now().UnixNano())
	return out, err
}

// scannableImage returns the packed digest of an image, or an error if it has no platform that scanners accept.
func (v callerView) scannableImage(repository, reference string) ([]byte, error) {
	d, err := v.resolveExisting(repository, reference)
	if err != nil {
		return nil, err
	}
	platforms, err := v.Platforms(repository, d)
	if err == nil && len(platforms) == 0 {
		err = meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_SCANNER,
			"scan: %s@%s contains no container image: charts, signatures and other artifacts are not scanned", repository, d)
	}
	return d.Bytes(), err
}

func (s securityService) GetScanStatus(ctx context.Context, req *adminv1.GetScanStatusRequest) (*adminv1.GetScanStatusResponse, error) {
	if err := checkProject(req.GetProject()); err != nil {
		return nil, err
	}
	out := &adminv1.GetScanStatusResponse{}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		scanners, readErr := v.Scanners()
		out.Configured = len(scanners) > 0
		scanners = filter(scanners, func(s *metav1.Scanner) bool {
			return v.pullsFromAny(s.GetRepositories()) && scansProject(s, req.GetProject())
		})
		out.Scanners = mapped(scanners, (*metav1.Scanner).GetName)
		out.Down = slices.ContainsFunc(scanners, func(s *metav1.Scanner) bool { return s.GetTrouble() != "" })
		requests, err := v.ScanRequests(func(r *metav1.ScanRequest) bool {
			inProject := slices.Contains([]string{policy.Everything, req.GetProject()}, meta.ScanRequestProject(r))
			return (req.GetProject() == "" || inProject) && v.rights.Allows(policy.Pull, r.GetRepositories())
		})
		for _, r := range requests {
			out.Pending = append(out.Pending, pendingScanOf(r))
		}
		return cmp.Or(readErr, err)
	})
}

// pullsFromAny reports whether the caller may pull from a project of one of a scanner's patterns. No pattern means all.
func (v callerView) pullsFromAny(patterns []string) bool {
	reach := v.rights.Reach(policy.Pull)
	return len(patterns) == 0 || slices.ContainsFunc(patterns, func(pattern string) bool {
		project, _, _ := strings.Cut(pattern, "/")
		return slices.ContainsFunc(reach, func(pulled string) bool {
			first, _, _ := strings.Cut(pulled, "/")
			return first == project || first == policy.Everything || project == policy.Everything
		})
	})
}

// scansProject reports whether a scanner applies to a part of the project. An empty project means any.
func scansProject(s *metav1.Scanner, project string) bool {
	return project == "" || len(s.GetRepositories()) == 0 || slices.ContainsFunc(s.GetRepositories(), func(pattern string) bool {
		return pattern == policy.Everything || meta.ProjectOf(pattern) == project
	})
}

func pendingScanOf(r *metav1.ScanRequest) *adminv1.PendingScan {
	return &adminv1.PendingScan{
		Project:      r.GetProject(),
		Repositories: r.GetRepositories(),
		Digest:       meta.Digest(r.GetDigest()).String(),
		Requested:    timestampOf(r.GetAsked().GetWallTime()),
	}
}
