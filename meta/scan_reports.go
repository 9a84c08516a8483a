package meta

import (
	"bytes"
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeScanners byte = 0x84 // (nothing), or ^index at which they were replaced -> Scanners
	rangeReport   byte = 0x85 // digest, name scanner -> Report
	// digest, name scanner, byte ^severity, byte class, name id, name package, name version -> Finding
	rangeFinding     byte = 0x86
	rangeFirstSeen   byte = 0x87 // name id, or the reason of an end of support -> Sighting
	rangeExemption   byte = 0x88 // name first component, or ** -> Exemptions
	rangeAttachments byte = 0x89 // name repository, digest, name scanner -> AttachmentReport
)

// reportFeature declares the commands, key ranges and events of vulnerability reports.
var reportFeature = feature{
	commands: []commandSpec{
		command(version8, nodesOnly, withChange(reports.setScanners)),
		command(version8, nodesOnly, withChange(reports.putReport), ignoresFreeze),
		command(version8, maySetExemption, (*txn).setExemption),
	},
	ranges: []keyRange{
		{rangeScanners, "scanners", restoreKeep},
		{rangeReport, "report", restoreKeep},
		{rangeFinding, "finding", restoreKeep},
		{rangeFirstSeen, "sighting", restoreKeep},
		{rangeExemption, "exemption", restoreNewest},
		{rangeAttachments, "attachments", restoreKeep},
	},
	actions: actionNames{
		metav1.Action_ACTION_EXEMPT:        "exemption.set",
		metav1.Action_ACTION_END_EXEMPTION: "exemption.end",
		metav1.Action_ACTION_COMPLETE_SCAN: ScanCompleteAction,
	},
}

func maySetExemption(t accounts, c *metav1.SetExemption) error {
	return t.may(policy.Administer, c.GetExemption().GetRepositories())
}

// A scan report depends only on a manifest's content, so it is stored once for all repositories and deleted with the
// manifest's body. Each vulnerability is a row. The report's counts are exact after each command, so that a policy check
// knows which rows it can skip.

const (
	// MaxFindings limits the vulnerabilities of one report.
	MaxFindings = 10_000
	maxScanners = 8
	// Limits of the encoded size of a vulnerability, a report and a scanner, in bytes.
	maxFindingBytes, maxReportBytes, maxScannerBytes = 2 << 10, 32 << 10, 16 << 10
	// maxFindingsListed limits the vulnerabilities that an event or an error lists.
	maxFindingsListed = 10
	// maxNotified limits the repositories that get an event about new vulnerabilities in one image.
	maxNotified = 100
)

// The classes of vulnerabilities within one severity, in key order.
const (
	classFixable byte = iota
	classUnfixed
	classSuppressed
)

func classOf(f *metav1.Finding) byte {
	switch {
	case f.GetVexHonoured():
		return classSuppressed
	case f.GetFixed() == "":
		return classUnfixed
	}
	return classFixable
}

func classOfCount(c *metav1.FindingCount) byte {
	if c.GetFixable() {
		return classFixable
	}
	return classUnfixed
}

// reportKey appends the key of a report, or the key prefix of its vulnerabilities.
func reportKey(k []byte, r byte, d Digest, scanner string) []byte {
	return addName(digestKey(k, r, d), scanner)
}

func classKey(d Digest, scanner string, s metav1.Severity, class byte) []byte {
	return append(reportKey(nil, rangeFinding, d, scanner), ^byte(s), class)
}

func findingKey(d Digest, scanner string, f *metav1.Finding) []byte {
	return append(classKey(d, scanner, f.GetSeverity(), classOf(f)), findingName(f)...)
}

// findingName identifies a vulnerability in a package. It does not change when the database updates the severity or the
// fix.
func findingName(f *metav1.Finding) string {
	return f.GetId() + "\x00" + f.GetPackage() + "\x00" + f.GetVersion() + "\x00"
}

func (r *rows) report(d Digest, scanner string) *metav1.Report {
	return lookup[metav1.Report](r, reportKey(r.key[:0], rangeReport, d, scanner))
}

func (r *rows) scanners() []*metav1.Scanner {
	return lookup[metav1.Scanners](r, prefixKey(r.key[:0], rangeScanners)).GetScanners()
}

// appliesTo reports whether the patterns of a signer or scanner cover a repository. An empty list covers all
// repositories.
func appliesTo(patterns []string, repository string) bool {
	return len(patterns) == 0 || policy.Covers(patterns, repository)
}

// scanExpected reports whether a report is missing and its scanner is available to produce it.
func scanExpected(s *metav1.Scanner, r *metav1.Report) bool {
	return s.GetTrouble() == "" && r.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_UNSPECIFIED
}

func (r *rows) awaitsScan(repository string, d Digest) bool {
	return slices.ContainsFunc(r.scanners(), func(s *metav1.Scanner) bool {
		return appliesTo(s.GetRepositories(), repository) && scanExpected(s, r.report(d, s.GetName()))
	})
}

// wantsScan reports whether a tag move may wait for the first scan of a manifest, or for its rescan.
func (t *change) wantsScan(repository string, d Digest) bool {
	awaitsRescan := func(s *metav1.Scanner) bool {
		awaitsRetry := s.GetTrouble() == "" && t.failedElsewhere(repository, d, t.report(d, s.GetName()))
		return appliesTo(s.GetRepositories(), repository) && (awaitsRetry || t.awaitsRescan(s, d, t.wall))
	}
	return t.awaitsScan(repository, d) || (t.system.GetVersion() >= version12 && slices.ContainsFunc(t.scanners(), awaitsRescan))
}

// reports implements the commands for scanners and scan reports.
type reports struct{ tx *change }

func (t reports) setScanners(c *metav1.SetScanners) (*metav1.Result, error) {
	row := proto.CloneOf(&metav1.Scanners{Scanners: c.GetScanners()})
	if n := len(row.GetScanners()); n > maxScanners || proto.Size(row) > n*maxScannerBytes {
		return nil, tooLarge(metav1.Noun_NOUN_SCANNER,
			"scanners: got %d with %d bytes, at most %d with %d each are accepted", n, proto.Size(row), maxScanners, maxScannerBytes)
	}
	slices.SortStableFunc(row.GetScanners(), compareNames)
	old := t.tx.scanners()
	for i, s := range row.GetScanners() {
		if err := checkName(metav1.Noun_NOUN_SCANNER, "name of the scanner", s.GetName()); err != nil {
			return nil, err
		}
		if i > 0 && row.GetScanners()[i-1].GetName() == s.GetName() {
			return nil, invalid(metav1.Noun_NOUN_SCANNER, "scanner %.80q: is listed twice", s.GetName())
		}
		s.Since = t.tx.stamp()
		if at, ok := slices.BinarySearchFunc(old, s, compareNames); ok && (old[at].GetTrouble() == "") == (s.GetTrouble() == "") {
			s.Since = old[at].GetSince()
		}
	}
	t.keepFormerScanners(old, row.GetScanners())
	t.tx.put(prefixKey(nil, rangeScanners), row)
	prefix := []byte{rangeWanted, byte(metav1.Examination_EXAMINATION_SCAN)}
	keys, _, _ := list(&t.tx.rows, prefix, nil, maxStep, func(rest, _ []byte) ([]byte, bool) { return bytes.Clone(rest), true })
	for _, rest := range keys {
		repository, d := cutName(rest)
		t.resolveRequest(repository, Digest(d))
	}
	return nil, nil
}

// resolveRequest deletes the request for a scan if no scanner is expected to produce a report any more.
func (t reports) resolveRequest(repository string, d Digest) {
	if !t.tx.wantsScan(repository, d) {
		t.tx.delIfExists(wantedKey(metav1.Examination_EXAMINATION_SCAN, repository, d))
	}
}

func checkReport(c *metav1.PutReport) error {
	findings := slices.Concat(c.GetRemove(), c.GetAdd())
	for _, f := range findings {
		if f.GetId() == "" || hasNUL(f.GetId()+f.GetPackage()+f.GetVersion()) ||
			proto.Size(f) > maxFindingBytes || normalizeSeverity(f.GetSeverity()) != f.GetSeverity() {
			return invalid(metav1.Noun_NOUN_SCANNER,
				"vulnerability %.80q: expected an id, a known severity, no NUL and at most %d bytes", f.GetId(), maxFindingBytes)
		}
	}
	if r := c.GetReport(); r != nil && (r.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_UNSPECIFIED || proto.Size(r) > maxReportBytes) {
		return invalid(metav1.Noun_NOUN_SCANNER, "report: expected an outcome and at most %d bytes", maxReportBytes)
	}
	return cmp.Or(checkName(metav1.Noun_NOUN_SCANNER, "name of the scanner", c.GetScanner()), checkLength("findings", len(findings)))
}

// putReport applies one step of a report. It is idempotent. The result counts the new vulnerabilities.
func (t reports) putReport(c *metav1.PutReport) (*metav1.Result, error) {
	d, scanner := Digest(c.GetDigest()), c.GetScanner()
	if err := checkReport(c); err != nil || t.tx.manifest(c.GetRepository(), d) == nil {
		return countResult(0, false), err
	}
	isolated := t.tx.system.GetVersion() >= version10
	if isolated && c.GetAttachments() != nil {
		return t.putAttachments(c)
	}
	row := cmp.Or(t.tx.report(d, scanner), &metav1.Report{Scanner: scanner})
	if isolated && c.GetDropDocuments() {
		row.Documents = nil
	}
	removed, added := map[string]*metav1.Finding{}, []*metav1.Finding(nil)
	for _, f := range c.GetRemove() {
		removed[findingName(f)] = t.remove(d, row, f)
	}
	for _, f := range c.GetAdd() {
		old := cmp.Or(t.remove(d, row, f), removed[findingName(f)])
		t.add(d, row, f)
		if !f.GetVexHonoured() && (old == nil || old.GetVexHonoured() || old.GetSeverity() < f.GetSeverity()) {
			added = append(added, f)
		}
	}
	if totalFindings(row) > 2*MaxFindings { // between steps, the report has vulnerabilities of both scans
		return nil, tooLarge(metav1.Noun_NOUN_SCANNER, "report: has more than %d vulnerabilities", 2*MaxFindings)
	}
	previous := row.GetScanned()
	if c.GetReport() != nil {
		row = t.finishScan(row, c.GetReport())
	}
	t.tx.put(reportKey(nil, rangeReport, d, scanner), row)
	if isolated && len(c.GetAdd())+len(c.GetRemove()) > 0 {
		t.indexReport(d, scanner)
	}
	repositories := t.repositoriesWith(c.GetRepository(), d)
	for _, repository := range repositories {
		t.resolveRequest(repository, d)
		t.announce(repository, d, scanner, added)
	}
	if c.GetReport() != nil && row.GetOutcome() != metav1.ScanOutcome_SCAN_OUTCOME_FAILED {
		t.announceCompletion(repositories, d, previous)
	}
	return countResult(int64(len(added)), false), nil
}

// announceAdded writes the events for the known vulnerabilities of the manifests that a command has added. It runs last, because the
// events of a manifest and its tag must be adjacent. As in announceCompletion, a repository needs a subscribed webhook.
func (t reports) announceAdded() {
	if t.tx.system.GetVersion() < version12 || t.tx.restoring || t.tx.adoptedFrom != "" {
		return
	}
	budget := MaxFindings
	subscribed := map[string]bool{}
	hasSubscriber := func(repository string) bool {
		if _, known := subscribed[repository]; !known {
			subscribed[repository] = t.tx.hasWebhookFor(repository, ContentAction(metav1.Action_ACTION_NEW_FINDINGS))
		}
		return subscribed[repository]
	}
	for _, image := range t.tx.added {
		for _, s := range t.tx.scanners() {
			if len(t.tx.report(image.Digest, s.GetName()).GetCounts()) == 0 || !hasSubscriber(image.Repository) {
				continue
			}
			found, _, _ := t.tx.findings(image.Digest, s.GetName(), nil, max(budget, maxFindingsListed)) // the error is kept in rows.err
			budget -= len(found)
			t.announce(image.Repository, image.Digest, s.GetName(), slices.DeleteFunc(found, (*metav1.Finding).GetVexHonoured))
		}
	}
}

func addNewFinding(added *metav1.NewFindings, f *metav1.Finding) {
	added.Count++
	if len(added.GetWorst()) < maxFindingsListed {
		added.Worst = append(added.Worst, &metav1.NewFinding{
			Id: f.GetId(), Package: f.GetPackage(), Version: f.GetVersion(), Fixed: f.GetFixed(), Severity: SeverityName(f.GetSeverity()),
		})
	}
}

func totalFindings(row *metav1.Report) int32 {
	n := row.GetSuppressed()
	for _, c := range row.GetCounts() {
		n += c.GetCount()
	}
	return n
}

// repositoriesWith returns repositories that contain a manifest, starting with first, which is known to. It reads at most
// maxNotified rows.
func (t reports) repositoriesWith(first string, d Digest) []string {
	all, prefix, seen := []string{first}, digestKey(nil, rangeReference, d), 0
	t.tx.scan(prefix, nil, func(k, _ []byte) bool {
		if repository, rest := cutName(k[len(prefix):]); Digest(rest) == d && repository != first {
			all = append(all, repository)
		}
		seen++
		return seen < maxNotified
	})
	return all
}

// finishScan returns the report after a scan has ended. A failed scan keeps the results of the previous one.
func (t reports) finishScan(row, scanned *metav1.Report) *metav1.Report {
	if scanned.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_FAILED {
		if isUnscannable(row) && t.tx.system.GetVersion() >= version10 {
			row.Scanned = nil // otherwise the image would count as scanned
		}
		row.Outcome, row.Trouble, row.Tried, row.Failures = scanned.GetOutcome(), scanned.GetTrouble(), t.tx.stamp(), row.GetFailures()+1
		return row
	}
	// A release that had lost its support before its first scan gets no grace period.
	if reason := endOfSupport(scanned); reason != "" && assessmentOf(row) == assessed && t.tx.system.GetVersion() >= version12 {
		t.firstSeen(reason)
	}
	next := proto.CloneOf(scanned)
	next.Scanner, next.Counts, next.Suppressed = row.GetScanner(), row.GetCounts(), row.GetSuppressed()
	next.Packages = row.GetPackages()
	next.Tried, next.Scanned, next.Failures = t.tx.stamp(), t.tx.stamp(), 0
	return next
}

// remove deletes a vulnerability from a report, and returns its row, or nil if there was none.
func (t reports) remove(d Digest, row *metav1.Report, f *metav1.Finding) *metav1.Finding {
	key := findingKey(d, row.GetScanner(), f)
	old := lookup[metav1.Finding](&t.tx.rows, key)
	if old != nil {
		t.tx.del(key)
		countFinding(row, old, -1)
	}
	return old
}

// add adds a vulnerability to a report. Its first-seen time is shared by the whole registry: if it were per image, each
// new build would get a new grace period.
func (t reports) add(d Digest, row *metav1.Report, f *metav1.Finding) {
	f = proto.CloneOf(f)
	f.FirstSeen = t.firstSeen(f.GetId())
	t.tx.put(findingKey(d, row.GetScanner(), f), f)
	countFinding(row, f, 1)
}

// firstSeen returns the wall time at which a grace period started, and starts it if necessary.
func (t reports) firstSeen(name string) int64 {
	sighting := &metav1.Sighting{}
	if key := nameKey(nil, rangeFirstSeen, name); !t.tx.read(key, sighting) {
		sighting.FirstSeen = t.tx.wall
		t.tx.put(key, sighting)
	}
	return sighting.GetFirstSeen()
}

func countFinding(row *metav1.Report, f *metav1.Finding, n int32) {
	if f.GetVexHonoured() {
		row.Suppressed += n
		return
	}
	i, ok := slices.BinarySearchFunc(row.GetCounts(), f, func(c *metav1.FindingCount, f *metav1.Finding) int {
		return cmp.Or(cmp.Compare(f.GetSeverity(), c.GetSeverity()), cmp.Compare(classOfCount(c), classOf(f)))
	})
	if !ok {
		row.Counts = slices.Insert(row.GetCounts(), i, &metav1.FindingCount{
			Severity: f.GetSeverity(),
			Fixable:  f.GetFixed() != "",
			Oldest:   f.GetFirstSeen(),
		})
	}
	c := row.GetCounts()[i]
	c.Count, c.Oldest = c.GetCount()+n, min(c.GetOldest(), f.GetFirstSeen())
	if c.GetCount() == 0 {
		row.Counts = slices.Delete(row.GetCounts(), i, i+1)
	}
}

// scheduleCleanupOf schedules the deletion of the reports of a manifest that no repository has any more.
func (t reports) scheduleCleanupOf(d Digest) {
	if key := digestKey(nil, rangeReport, d); t.tx.system.GetVersion() >= version8 && t.tx.hasPrefix(key) {
		t.tx.scheduleCleanup(key)
	}
}

// purge deletes a batch of the vulnerabilities of a manifest that no repository has, and returns the work done. If the
// manifest is pushed again in the meantime, its report is incomplete and it is scanned again.
func (t reports) purge(d Digest) (work int) {
	prefix, row := digestKey(nil, rangeReport, d), &metav1.Report{}
	key := t.tx.first(prefix, prefixEnd(prefix))
	if key == nil || t.tx.has(digestKey(nil, rangeManifestBody, d)) || !t.tx.read(bytes.Clone(key), row) {
		return 0
	}
	t.tx.releasePackageList(d, row)
	batch, more, _ := t.tx.findings(d, row.GetScanner(), nil, cleanupStep) // the error is kept in rows.err
	for _, f := range batch {
		t.remove(d, row, f)
	}
	if more {
		t.tx.put(key, &metav1.Report{Scanner: row.GetScanner(), Counts: row.GetCounts(), Suppressed: row.GetSuppressed()})
	} else {
		t.tx.del(key)
		t.tx.delIfExists(reportKey(nil, rangeSearchTerms, d, row.GetScanner()))
	}
	t.scheduleCleanupOf(d)
	return len(batch)
}
