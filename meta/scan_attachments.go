package meta

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// All repositories share the scan report of a digest. From version 10 on, the SBOMs and VEX statements that are attached
// to an image are not part of that report. Each repository has its own row with them, which is deleted with the manifest.

const (
	// MaxStatements limits the vulnerabilities of one report that a repository's VEX statements apply to.
	MaxStatements = 2000
	// MaxDocuments limits the documents of one report to the bits of Finding.VexDocuments.
	MaxDocuments = 32
	// maxAttachmentBytes limits the encoded row.
	maxAttachmentBytes = 3 << 19
)

func attachmentsKey(repository string, d Digest, scanner string) []byte {
	return addName(inRepository(nil, rangeAttachments, repository, d), scanner)
}

func (r *rows) attachments(repository string, d Digest, scanner string) *metav1.AttachmentReport {
	return lookup[metav1.AttachmentReport](r, attachmentsKey(repository, d, scanner))
}

// IsolatesAttachments reports whether the cluster's version stores attachments for each repository.
func (v *View) IsolatesAttachments() bool { return v.system.GetVersion() >= version10 }

// Attachments returns a repository's SBOMs and VEX statements for a scan report, or nil if it has none.
func (v *View) Attachments(repository string, d Digest, scanner string) (*metav1.AttachmentReport, error) {
	return v.attachments(repository, d, scanner), v.err
}

func compareFindingNames(a, b *metav1.Finding) int {
	return cmp.Or(
		strings.Compare(a.GetId(), b.GetId()),
		strings.Compare(a.GetPackage(), b.GetPackage()),
		strings.Compare(a.GetVersion(), b.GetVersion()),
	)
}

// WithStatement returns the VEX statement of a repository for a vulnerability, or the vulnerability itself if there is none. Only
// the result's Vex and VexHonoured are meaningful.
func WithStatement(a *metav1.AttachmentReport, f *metav1.Finding) *metav1.Finding {
	if i, found := slices.BinarySearchFunc(a.GetStatements(), f, compareFindingNames); found {
		return a.GetStatements()[i]
	}
	return f
}

// ReportIn returns a scan report as one repository sees it: with that repository's documents, and without the
// vulnerabilities that its trusted VEX statements suppress in the counts. It is nil if there is no report. The
// report of an image that is encrypted or was not assessed is unscannable, and can still have vulnerabilities.
func (v *View) ReportIn(repository string, d Digest, scanner string) (*metav1.Report, error) {
	return v.withAttachments(v.effectiveReport(d, scanner), repository, d, scanner)
}

// PartialReportIn is like ReportIn, but returns the scan of an unassessed image as completed. See IsPartlyScanned.
func (v *View) PartialReportIn(repository string, d Digest, scanner string) (*metav1.Report, error) {
	return v.withAttachments(v.reportWithEncryption(d, scanner), repository, d, scanner)
}

func (v *View) withAttachments(report *metav1.Report, repository string, d Digest, scanner string) (*metav1.Report, error) {
	attachments := v.attachments(repository, d, scanner)
	if report == nil || attachments == nil {
		return report, v.err
	}
	report = proto.CloneOf(report)
	report.Documents = attachments.GetDocuments()
	for _, f := range attachments.GetStatements() {
		if !f.GetVexHonoured() {
			continue
		}
		if counted := v.sharedFinding(d, scanner, f); counted != nil { // a later scan may have dropped or reclassified it
			countFinding(report, counted, -1)
			report.Suppressed++
		}
	}
	return report, v.err
}

// sharedFinding returns the vulnerability of the shared report that a statement applies to, or nil.
func (r *rows) sharedFinding(d Digest, scanner string, statement *metav1.Finding) *metav1.Finding {
	class := &metav1.Finding{Fixed: statement.GetFixed()}
	return lookup[metav1.Finding](r, append(classKey(d, scanner, statement.GetSeverity(), classOf(class)), findingName(statement)...))
}

// PlanAttachments returns the command that stores a repository's attachments for a scan report, or nil if they are stored
// already. Beyond MaxStatements, the statements about the least severe vulnerabilities are dropped.
func (v *View) PlanAttachments(repository string, d Digest, scanner string, a *metav1.AttachmentReport) (*metav1.PutReport, error) {
	statements := cleanFindings(a.GetStatements())
	a = &metav1.AttachmentReport{
		Documents:  a.GetDocuments(),
		Trusted:    a.GetTrusted(),
		Statements: statements[:min(len(statements), MaxStatements)],
	}
	for _, f := range a.GetStatements() {
		f.Title, f.Link = "", ""
		if v.system.GetVersion() < version12 {
			f.VexDocuments = 0
			if f.GetVexHonoured() && !endsAtFinalization(f) {
				f.Title = vexConfirmed
			}
		}
	}
	slices.SortFunc(a.GetStatements(), compareFindingNames)
	if old := v.attachments(repository, d, scanner); proto.Equal(a, old) || (old == nil && len(a.GetDocuments()) == 0) {
		return nil, v.err
	}
	return &metav1.PutReport{Repository: repository, Digest: d.Bytes(), Scanner: scanner, Attachments: a}, v.err
}

// putAttachments replaces a repository's attachments. Vulnerabilities that are no longer suppressed are announced as new.
func (t reports) putAttachments(c *metav1.PutReport) (*metav1.Result, error) {
	repository, d, scanner, row := c.GetRepository(), Digest(c.GetDigest()), c.GetScanner(), c.GetAttachments()
	if proto.Size(row) > maxAttachmentBytes || len(row.GetStatements()) > MaxStatements ||
		!slices.IsSortedFunc(row.GetStatements(), compareFindingNames) {
		return nil, invalid(metav1.Noun_NOUN_SCANNER,
			"attachments: expected at most %d sorted statements and %d bytes", MaxStatements, maxAttachmentBytes)
	}
	var unsuppressed []*metav1.Finding
	for _, f := range t.tx.attachments(repository, d, scanner).GetStatements() {
		if f.GetVexHonoured() && t.tx.sharedFinding(d, scanner, f) != nil {
			unsuppressed = append(unsuppressed, f)
		}
	}
	if len(row.GetDocuments()) == 0 {
		t.tx.delIfExists(attachmentsKey(repository, d, scanner))
	} else {
		t.tx.put(attachmentsKey(repository, d, scanner), row)
	}
	t.tx.updateRenameCopy(repository, d)
	slices.SortStableFunc(unsuppressed, func(a, b *metav1.Finding) int { return cmp.Compare(b.GetSeverity(), a.GetSeverity()) })
	t.announce(repository, d, scanner, unsuppressed)
	return countResult(0, false), nil
}

// announce writes the event for new vulnerabilities, without those that the repository's VEX statements suppress.
func (t reports) announce(repository string, d Digest, scanner string, found []*metav1.Finding) {
	if HiddenByRename(t.tx.repository(repository)) {
		return
	}
	var attachments *metav1.AttachmentReport
	if t.tx.system.GetVersion() >= version10 {
		attachments = t.tx.attachments(repository, d, scanner)
	}
	added := &metav1.NewFindings{Scanner: scanner}
	for _, f := range found {
		if statement := WithStatement(attachments, f); statement == f || !statement.GetVexHonoured() {
			addNewFinding(added, f)
		}
	}
	if added.GetCount() > 0 {
		t.tx.event(&metav1.Event{
			Action:     metav1.Action_ACTION_NEW_FINDINGS,
			Repository: repository,
			After:      d.Bytes(),
			Subject:    scanner,
			Findings:   added,
		})
	}
}

// promoteAttachments lets the policy of a promotion's target see the VEX statements that come with the image. It keeps
// the target's row if that has a VEX document which the source lacks, because the document may withdraw a statement.
func (t reports) promoteAttachments(from, to string, d Digest) {
	if t.tx.system.GetVersion() < version10 || from == to {
		return
	}
	for _, s := range t.tx.scanners() {
		row := t.tx.attachments(from, d, s.GetName())
		onlyInTarget := func(document *metav1.Document) bool {
			return document.GetKind() == "vex" && !slices.ContainsFunc(row.GetDocuments(), func(other *metav1.Document) bool {
				return bytes.Equal(document.GetManifest(), other.GetManifest())
			})
		}
		if row.GetTrusted() && appliesTo(s.GetRepositories(), to) &&
			!slices.ContainsFunc(t.tx.attachments(to, d, s.GetName()).GetDocuments(), onlyInTarget) {
			t.tx.put(attachmentsKey(to, d, s.GetName()), &metav1.AttachmentReport{
				Documents:  row.GetDocuments(),
				Statements: row.GetStatements(),
			})
		}
	}
}

// deleteAttachments deletes the rows of a manifest that leaves a repository.
func (t reports) deleteAttachments(repository string, d Digest) {
	if t.tx.system.GetVersion() < version10 {
		return
	}
	var keys [][]byte
	t.tx.scan(inRepository(nil, rangeAttachments, repository, d), nil, func(k, _ []byte) bool {
		keys = append(keys, bytes.Clone(k))
		return true
	})
	for _, key := range keys {
		t.tx.del(key)
	}
}
