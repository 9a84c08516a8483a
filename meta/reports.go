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
	rangeScanners byte = 0x84 // (single row) -> Scanners
	rangeReport   byte = 0x85 // digest, name scanner -> Report
	// digest, name scanner, byte ^severity, byte class, name id, name package, name version -> Finding
	rangeFinding     byte = 0x86
	rangeSighting    byte = 0x87 // name id -> Sighting
	rangeExemption   byte = 0x88 // name first component, or ** -> Exemptions
	rangeAttachments byte = 0x89 // name repository, digest, name scanner -> AttachmentReport
)

// reportFeature declares the commands, key ranges and events of vulnerability reports.
var reportFeature = feature{
	commands: []commandSpec{
		command(versionOfRemotes, nodesOnly, withChange(reports.setScanners)),
		command(versionOfRemotes, nodesOnly, withChange(reports.putReport), ignoresFreeze),
		command(versionOfRemotes, maySetExemption, (*txn).setExemption),
	},
	ranges: []keyRange{
		{rangeScanners, "scanners", restoreKeep},
		{rangeReport, "report", restoreKeep},
		{rangeFinding, "finding", restoreKeep},
		{rangeSighting, "sighting", restoreKeep},
		{rangeExemption, "exemption", restoreNewest},
		{rangeAttachments, "attachments", restoreKeep},
	},
	actions: actionNames{
		metav1.Action_ACTION_EXEMPT:        "exemption.set",
		metav1.Action_ACTION_END_EXEMPTION: "exemption.end",
	},
}

func maySetExemption(t accounts, c *metav1.SetExemption) error {
	return t.may(policy.Administer, c.GetExemption().GetRepositories())
}

// A report is about bytes, so it is kept once for all repositories, as a manifest's body is, and goes with that. Each finding is
// a row. The report's counts are exact after each step, so that a gate knows which rows it need not read.

const (
	// MaxFindings bounds those of one report.
	MaxFindings = 10_000
	maxScanners = 8
	// Encoded bytes of one of each.
	maxFindingBytes, maxReportBytes, maxScannerBytes = 2 << 10, 32 << 10, 16 << 10
	// findingsNamed is how many an event or a refusal lists.
	findingsNamed = 10
	// maxTold bounds the repositories that hear of new findings in one image.
	maxTold = 100
)

// The classes of findings of one severity, in the order of their keys.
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

// reportKey is that of a report, and the prefix of its findings.
func reportKey(k []byte, r byte, d Digest, scanner string) []byte {
	return addName(digestKey(k, r, d), scanner)
}

func classKey(d Digest, scanner string, s metav1.Severity, class byte) []byte {
	return append(reportKey(nil, rangeFinding, d, scanner), ^byte(s), class)
}

func findingKey(d Digest, scanner string, f *metav1.Finding) []byte {
	return append(classKey(d, scanner, f.GetSeverity(), classOf(f)), findingName(f)...)
}

// findingName stays when a database changes its mind about the severity or the fix.
func findingName(f *metav1.Finding) string {
	return f.GetId() + "\x00" + f.GetPackage() + "\x00" + f.GetVersion() + "\x00"
}

func (r *rows) report(d Digest, scanner string) *metav1.Report {
	return lookup[metav1.Report](r, reportKey(r.key[:0], rangeReport, d, scanner))
}

func (r *rows) scanners() []*metav1.Scanner {
	return lookup[metav1.Scanners](r, oneRow(r.key[:0], rangeScanners)).GetScanners()
}

// reaches says whether a signer or a scanner is for a repository.
func reaches(patterns []string, repository string) bool {
	return len(patterns) == 0 || policy.Covers(patterns, repository)
}

// owes says whether a scanner can be expected to bring a report that is missing.
func owes(s *metav1.Scanner, r *metav1.Report) bool {
	return s.GetTrouble() == "" && r.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_UNSPECIFIED
}

func (r *rows) awaitsScan(repository string, d Digest) bool {
	return slices.ContainsFunc(r.scanners(), func(s *metav1.Scanner) bool {
		return reaches(s.GetRepositories(), repository) && owes(s, r.report(d, s.GetName()))
	})
}

// reports has the rules of scanners, reports and findings.
type reports struct{ *change }

func (t reports) setScanners(c *metav1.SetScanners) (*metav1.Result, error) {
	row := proto.CloneOf(&metav1.Scanners{Scanners: c.GetScanners()})
	if n := len(row.GetScanners()); n > maxScanners || proto.Size(row) > n*maxScannerBytes {
		return nil, tooLarge(metav1.Noun_NOUN_SCANNER, "scanners: got %d with %d bytes, at most %d with %d each are accepted", n, proto.Size(row), maxScanners, maxScannerBytes)
	}
	slices.SortStableFunc(row.GetScanners(), byOwnName)
	was := t.scanners()
	for i, s := range row.GetScanners() {
		if err := checkName(metav1.Noun_NOUN_SCANNER, "name of the scanner", s.GetName()); err != nil {
			return nil, err
		}
		if i > 0 && row.GetScanners()[i-1].GetName() == s.GetName() {
			return nil, invalid(metav1.Noun_NOUN_SCANNER, "scanner %.80q: is listed twice", s.GetName())
		}
		s.Since = t.stamp()
		if at, ok := slices.BinarySearchFunc(was, s, byOwnName); ok && (was[at].GetTrouble() == "") == (s.GetTrouble() == "") {
			s.Since = was[at].GetSince()
		}
	}
	t.put(oneRow(nil, rangeScanners), row)
	prefix := []byte{rangeWanted, byte(metav1.Examination_EXAMINATION_SCAN)}
	keys, _, _ := list(&t.rows, prefix, nil, maxStep, func(rest, _ []byte) ([]byte, bool) { return bytes.Clone(rest), true })
	for _, rest := range keys {
		repository, d := cutName(rest)
		t.answer(repository, Digest(d))
	}
	return nil, nil
}

// answer ends the wish for a scan that nobody owes any more.
func (t reports) answer(repository string, d Digest) {
	if !t.awaitsScan(repository, d) {
		t.delIfThere(wantedKey(metav1.Examination_EXAMINATION_SCAN, repository, d))
	}
}

func checkReport(c *metav1.PutReport) error {
	findings := slices.Concat(c.GetRemove(), c.GetAdd())
	for _, f := range findings {
		if f.GetId() == "" || hasNUL(f.GetId()+f.GetPackage()+f.GetVersion()) || proto.Size(f) > maxFindingBytes || known(f.GetSeverity()) != f.GetSeverity() {
			return invalid(metav1.Noun_NOUN_SCANNER, "vulnerability %.80q: expected an id, a known severity, no NUL and at most %d bytes", f.GetId(), maxFindingBytes)
		}
	}
	if r := c.GetReport(); r != nil && (r.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_UNSPECIFIED || proto.Size(r) > maxReportBytes) {
		return invalid(metav1.Noun_NOUN_SCANNER, "report: expected an outcome and at most %d bytes", maxReportBytes)
	}
	return cmp.Or(checkName(metav1.Noun_NOUN_SCANNER, "name of the scanner", c.GetScanner()), bounded("findings", len(findings)))
}

// putReport counts the findings that are new. Doing a step twice is doing it once.
func (t reports) putReport(c *metav1.PutReport) (*metav1.Result, error) {
	d, scanner := Digest(c.GetDigest()), c.GetScanner()
	if err := checkReport(c); err != nil || t.manifest(c.GetRepository(), d) == nil {
		return counted(0, false), err
	}
	isolated := t.system.GetVersion() >= versionOfSafeguards
	if isolated && c.GetAttachments() != nil {
		return t.putAttachments(c)
	}
	row := cmp.Or(t.report(d, scanner), &metav1.Report{Scanner: scanner})
	if isolated && c.GetDropDocuments() {
		row.Documents = nil
	}
	was, news := map[string]*metav1.Finding{}, []*metav1.Finding(nil)
	for _, f := range c.GetRemove() {
		was[findingName(f)] = t.remove(d, row, f)
	}
	for _, f := range c.GetAdd() {
		old := cmp.Or(t.remove(d, row, f), was[findingName(f)])
		t.add(d, row, f)
		if !f.GetVexHonoured() && (old == nil || old.GetVexHonoured() || old.GetSeverity() < f.GetSeverity()) {
			news = append(news, f)
		}
	}
	if total(row) > 2*MaxFindings { // between two steps it has some of both scans
		return nil, tooLarge(metav1.Noun_NOUN_SCANNER, "report: has more than %d vulnerabilities", 2*MaxFindings)
	}
	if c.GetReport() != nil {
		row = t.conclude(row, c.GetReport())
	}
	t.put(reportKey(nil, rangeReport, d, scanner), row)
	for _, repository := range t.homes(c.GetRepository(), d) {
		t.answer(repository, d)
		t.announce(repository, d, scanner, news)
	}
	return counted(int64(len(news)), false), nil
}

func note(news *metav1.NewFindings, f *metav1.Finding) {
	if news.Count++; len(news.GetWorst()) < findingsNamed {
		news.Worst = append(news.Worst, &metav1.NewFinding{
			Id: f.GetId(), Package: f.GetPackage(), Version: f.GetVersion(), Fixed: f.GetFixed(), Severity: SeverityName(f.GetSeverity()),
		})
	}
}

func total(row *metav1.Report) int32 {
	n := row.GetSuppressed()
	for _, c := range row.GetCounts() {
		n += c.GetCount()
	}
	return n
}

// homes are the repositories that have a manifest, beginning with one that is known to.
func (t reports) homes(first string, d Digest) []string {
	all, prefix, seen := []string{first}, digestKey(nil, rangeReference, d), 0
	t.scan(prefix, nil, func(k, _ []byte) bool {
		if repository, rest := cutName(k[len(prefix):]); Digest(rest) == d && repository != first {
			all = append(all, repository)
		}
		seen++
		return seen < maxTold
	})
	return all
}

// conclude ends a scan. One that has failed leaves all that an earlier one said.
func (t reports) conclude(row, said *metav1.Report) *metav1.Report {
	if said.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_FAILED {
		if unsupported(row) && t.system.GetVersion() >= versionOfSafeguards {
			row.Scanned = nil // or the image would count as scanned
		}
		row.Outcome, row.Trouble, row.Tried, row.Failures = said.GetOutcome(), said.GetTrouble(), t.stamp(), row.GetFailures()+1
		return row
	}
	next := proto.CloneOf(said)
	next.Scanner, next.Counts, next.Suppressed = row.GetScanner(), row.GetCounts(), row.GetSuppressed()
	next.Tried, next.Scanned, next.Failures = t.stamp(), t.stamp(), 0
	return next
}

// remove answers the row that stood at a finding's key, if any.
func (t reports) remove(d Digest, row *metav1.Report, f *metav1.Finding) *metav1.Finding {
	key := findingKey(d, row.GetScanner(), f)
	old := lookup[metav1.Finding](&t.rows, key)
	if old != nil {
		t.del(key)
		countFinding(row, old, -1)
	}
	return old
}

// add dates a finding by the whole registry: by its image, each new build would get a new grace.
func (t reports) add(d Digest, row *metav1.Report, f *metav1.Finding) {
	sighting := &metav1.Sighting{}
	if key := nameKey(nil, rangeSighting, f.GetId()); !t.read(key, sighting) {
		sighting.FirstSeen = t.wall
		t.put(key, sighting)
	}
	f = proto.CloneOf(f)
	f.FirstSeen = sighting.GetFirstSeen()
	t.put(findingKey(d, row.GetScanner(), f), f)
	countFinding(row, f, 1)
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
		row.Counts = slices.Insert(row.GetCounts(), i, &metav1.FindingCount{Severity: f.GetSeverity(), Fixable: f.GetFixed() != "", Oldest: f.GetFirstSeen()})
	}
	c := row.GetCounts()[i]
	if c.Count, c.Oldest = c.GetCount()+n, min(c.GetOldest(), f.GetFirstSeen()); c.GetCount() == 0 {
		row.Counts = slices.Delete(row.GetCounts(), i, i+1)
	}
}

// orphan notes that a manifest has left the last repository.
func (t reports) orphan(d Digest) {
	if key := digestKey(nil, rangeReport, d); t.system.GetVersion() >= versionOfRemotes && t.any(key) {
		t.soon(key)
	}
}

// forget removes some findings of a manifest that is nowhere, and answers the work done. Should it come back meanwhile, what is
// left is a report that is not whole, and it is scanned again.
func (t reports) forget(d Digest) (work int) {
	prefix, row := digestKey(nil, rangeReport, d), &metav1.Report{}
	key := t.first(prefix, beyond(prefix))
	if key == nil || t.has(digestKey(nil, rangeManifestBody, d)) || !t.read(bytes.Clone(key), row) {
		return 0
	}
	some, more, _ := t.findings(d, row.GetScanner(), nil, choreStep) // a failure sticks
	for _, f := range some {
		t.remove(d, row, f)
	}
	if more {
		t.put(key, &metav1.Report{Scanner: row.GetScanner(), Counts: row.GetCounts(), Suppressed: row.GetSuppressed()})
	} else {
		t.del(key)
	}
	t.orphan(d)
	return len(some)
}
