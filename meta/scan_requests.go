package meta

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeScanRequest byte = 0xe6 // name project or **, name pattern, digest or nothing -> ScanRequest

// scanRequestFeature declares the commands, key range and event of scans on demand.
var scanRequestFeature = feature{
	commands: []commandSpec{
		command(version10, mayRequestScan, withChange(reports.requestScan)),
		command(version10, nodesOnly, withChange(reports.finishScanRequest)),
	},
	ranges:  []keyRange{{rangeScanRequest, "scan request", restoreDrop}},
	actions: actionNames{metav1.Action_ACTION_REQUEST_SCAN: "scan.request"},
}

// maxScanRequests limits the pending requests of one project, and those for **.
const maxScanRequests = 20

func mayRequestScan(t accounts, c *metav1.RequestScan) error {
	return t.may(policy.Push, c.GetRequest().GetRepositories())
}

// ScanRequestProject returns the project that a request counts toward, or ** if it is for all projects.
func ScanRequestProject(r *metav1.ScanRequest) string {
	if r.GetRepositories() == policy.Everything {
		return cmp.Or(r.GetProject(), policy.Everything)
	}
	return ProjectOf(r.GetRepositories())
}

func scanRequestKey(r *metav1.ScanRequest) []byte {
	return append(addName(nameKey(nil, rangeScanRequest, ScanRequestProject(r)), r.GetRepositories()), r.GetDigest()...)
}

// requestScan stores a request. The result's count is 0 if the same request is pending.
func (t reports) requestScan(c *metav1.RequestScan) (*metav1.Result, error) {
	r := &metav1.ScanRequest{
		Repositories: c.GetRequest().GetRepositories(),
		Project:      c.GetRequest().GetProject(),
		Digest:       c.GetRequest().GetDigest(),
		Asked:        t.tx.stamp(),
	}
	if err := t.checkScanRequest(r); err != nil {
		return nil, err
	}
	key, project := scanRequestKey(r), ScanRequestProject(r)
	if t.tx.has(key) {
		return countResult(0, false), nil
	}
	if len(t.tx.scanRequests(nameKey(nil, rangeScanRequest, project))) >= maxScanRequests {
		return nil, Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_SCANNER,
			"scan: %s has the maximum of %d pending scan requests: wait until one has ended", project, maxScanRequests)
	}
	t.tx.put(key, r)
	t.tx.event(&metav1.Event{
		Action:     metav1.Action_ACTION_REQUEST_SCAN,
		Repository: r.GetRepositories(),
		After:      r.GetDigest(),
		Subject:    r.GetProject(),
	})
	return countResult(1, false), nil
}

func (t reports) checkScanRequest(r *metav1.ScanRequest) error {
	pattern, d := r.GetRepositories(), Digest(r.GetDigest())
	if err := policy.CheckPattern(pattern); err != nil {
		return invalid(metav1.Noun_NOUN_SCANNER, "scan: %v", err)
	}
	switch {
	case r.GetProject() != "" && (r.GetProject() != defaultProject || pattern != policy.Everything):
		return invalid(metav1.Noun_NOUN_SCANNER,
			"scan: got the project %.80q, expected none, or %s with the pattern **", r.GetProject(), defaultProject)
	case len(t.tx.scanners()) == 0:
		return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_SCANNER,
			"scan: no scanner is configured: an admin must add one to the setting scan.scanners on every node")
	case paused(t.tx.system):
		return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_SCANNER,
			"scan: scanning is paused since a restore: an admin must resume the cluster")
	case d != "" && t.tx.manifest(pattern, d) == nil:
		return noManifest(pattern, d)
	}
	return nil
}

func (t reports) finishScanRequest(c *metav1.FinishScan) (*metav1.Result, error) {
	key, row := scanRequestKey(c.GetRequest()), &metav1.ScanRequest{}
	if t.tx.read(key, row) && row.GetAsked().GetIndex() == c.GetRequest().GetAsked().GetIndex() {
		t.tx.del(key)
	}
	return nil, nil
}

func (r *rows) scanRequests(prefix []byte) []*metav1.ScanRequest {
	all, _, _ := list(r, prefix, nil, maxScanRequests, func(rest, value []byte) (*metav1.ScanRequest, bool) { // the error is kept in r.err
		row := &metav1.ScanRequest{}
		return row, r.decode(rest, value, row)
	})
	return all
}

// ScanRequests returns at most 1,000 pending requests for which include returns true, oldest first.
func (v *View) ScanRequests(include func(*metav1.ScanRequest) bool) ([]*metav1.ScanRequest, error) {
	all, _, err := list(&v.rows, prefixKey(nil, rangeScanRequest), nil, maxStep, func(rest, value []byte) (*metav1.ScanRequest, bool) {
		row := &metav1.ScanRequest{}
		return row, v.decode(rest, value, row) && include(row)
	})
	slices.SortStableFunc(all, func(a, b *metav1.ScanRequest) int {
		return cmp.Compare(a.GetAsked().GetIndex(), b.GetAsked().GetIndex())
	})
	return all, err
}

// ImageRef is a manifest in a repository.
type ImageRef struct {
	Repository string
	Digest     Digest
}

// RequestedImages returns the runnable manifests of a request that a scanner with the given patterns covers. For a
// repository or project, it examines at most n manifests after the given one, and next is the last of them unless no more
// follow.
func (v *View) RequestedImages(
	r *metav1.ScanRequest, scanned []string, after ImageRef, n int,
) (images []ImageRef, next ImageRef, err error) {
	add := func(repository string, d Digest) {
		platforms, _ := v.Platforms(repository, d) // the error is kept in v.err
		for _, platform := range platforms {
			images = append(images, ImageRef{repository, platform})
		}
	}
	if d := Digest(r.GetDigest()); d != "" {
		if appliesTo(scanned, r.GetRepositories()) {
			add(r.GetRepositories(), d)
		}
		return images, next, v.err
	}
	var bound []byte
	if after.Repository != "" {
		bound = keyAfter(append(addName(nil, after.Repository), after.Digest...))
	}
	scope := Scope{r.GetProject(), r.GetRepositories()}
	begin, _ := scope.narrow("") // checkScanRequest accepts no project that contradicts the pattern
	v.scanSkipping(prefixKey(nil, rangeManifest), begin, bound, false, func(k, _ []byte) ([]byte, bool) {
		repository, rest := cutName(k)
		if !scope.covers(repository) || !appliesTo(scanned, repository) {
			return bytes.Clone(k[:len(repository)+1]), true
		}
		if len(v.manifest(repository, Digest(rest)).GetChildren()) == 0 {
			add(repository, Digest(rest))
		}
		n--
		if n == 0 {
			next = ImageRef{repository, Digest(rest)}
		}
		return nil, n > 0
	})
	return images, next, v.err
}

// ScannersFor returns the scanners that cover a repository of a request. It returns KIND_UNKNOWN if the request matches no
// repository, and KIND_UNSUPPORTED if no scanner covers any.
func (v *View) ScannersFor(r *metav1.ScanRequest) (covering []*metav1.Scanner, err error) {
	scope, all, matched := Scope{r.GetProject(), r.GetRepositories()}, v.scanners(), false
	begin, _ := scope.narrow("")
	v.scan(append(prefixKey(nil, rangeRepository), begin...), nil, func(k, _ []byte) bool {
		if name, _ := cutName(k[1:]); scope.covers(name) {
			matched = true
			for _, s := range all {
				if appliesTo(s.GetRepositories(), name) && !slices.Contains(covering, s) {
					covering = append(covering, s)
				}
			}
		}
		return len(covering) < len(all)
	})
	switch target := cmp.Or(r.GetProject(), r.GetRepositories()); {
	case v.err != nil || len(covering) > 0:
		return covering, v.err
	case !matched && !strings.ContainsAny(r.GetRepositories(), "/*"):
		return nil, unknown(metav1.Noun_NOUN_REPOSITORY, "scan: repository %s: not found; the pattern for a project is '%[1]s/**'", target)
	case !matched:
		return nil, unknown(metav1.Noun_NOUN_REPOSITORY, "scan: %s matches no repository", target)
	default:
		return nil, Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_SCANNER,
			"scan: no scanner is configured for %s: an admin must add it to the repositories of a scanner in scan.scanners", target)
	}
}
