package meta

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ScanCompleteAction is the name of the event for the first or a requested scan of an image. It is not a content action, so
// only webhooks that list it receive it.
const ScanCompleteAction = "scan.complete"

// announceCompletion writes the event for a scan that has ended. previous is the time of the scanner's earlier result, or nil.
// Only repositories with a subscribed webhook get the event, so that a scan of all images does not displace the event log.
func (t reports) announceCompletion(repositories []string, d Digest, previous *metav1.Stamp) {
	if t.tx.system.GetVersion() < version11 {
		return
	}
	due := slices.DeleteFunc(slices.Clone(repositories), func(repository string) bool {
		isPeriodic := previous != nil && !t.requestedSince(repository, d, previous)
		return isPeriodic || !t.fullyScanned(repository, d) || HiddenByRename(t.tx.repository(repository))
	})
	if len(due) == 0 {
		return
	}
	var subscribed []string
	for _, w := range t.tx.webhooksUnder("") {
		if slices.Contains(w.GetActions(), ScanCompleteAction) {
			subscribed = append(subscribed, w.GetRepositories())
		}
	}
	for _, repository := range due {
		if policy.Covers(subscribed, repository) {
			t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_COMPLETE_SCAN, Repository: repository, After: d.Bytes()})
		}
	}
}

// requestedSince reports whether a pending request for an image is newer than a scan.
func (t reports) requestedSince(repository string, d Digest, scanned *metav1.Stamp) bool {
	own := t.tx.scanRequests(nameKey(nil, rangeScanRequest, ProjectOf(repository)))
	global := t.tx.scanRequests(nameKey(nil, rangeScanRequest, policy.Everything))
	return slices.ContainsFunc(slices.Concat(own, global), func(r *metav1.ScanRequest) bool {
		scope := Scope{r.GetProject(), r.GetRepositories()}
		if r.GetAsked().GetIndex() <= scanned.GetIndex() || !scope.covers(repository) {
			return false
		}
		if len(r.GetDigest()) == 0 {
			return true
		}
		platforms, _ := t.tx.leaves(repository, Digest(r.GetDigest()))
		return slices.Contains(platforms, d)
	})
}

// fullyScanned reports whether all scanners of a repository have a result for an image, and at least one could scan it.
// The clean result of the fastest scanner must not let a pipeline continue.
func (t reports) fullyScanned(repository string, d Digest) (scanned bool) {
	for _, s := range t.tx.scanners() {
		if !appliesTo(s.GetRepositories(), repository) {
			continue
		}
		report := t.tx.report(d, s.GetName())
		if report.GetScanned() == nil {
			return false
		}
		scanned = scanned || !isUnscannable(report)
	}
	return scanned
}
