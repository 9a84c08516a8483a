package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxFindings limits the vulnerabilities in one response.
const maxFindings = 10_000

// explanation builds the response of one ExplainVerdict call.
type explanation struct {
	*meta.View
	out        *adminv1.ExplainVerdictResponse
	repository string
	// tag selects the rules. If it is empty, all rules of the repository apply.
	tag         string
	image       meta.Digest
	now         int64
	minSeverity metav1.Severity
	listed      int
	// wantedScans are the scans that the tag move would wait for, and that nobody has requested.
	wantedScans []*metav1.Wanted
	described   advisories
	throttle    func() error
}

func (s verdictService) ExplainVerdict(ctx context.Context, req *adminv1.ExplainVerdictRequest) (*adminv1.ExplainVerdictResponse, error) {
	minSeverity, err := severityOf(req.GetSeverity())
	if err := cmp.Or(err, meta.ParseRepository(req.GetRepository()), meta.ParseTag(cmp.Or(req.GetTag(), "none"))); err != nil {
		return nil, err
	}
	e := explanation{
		out:         &adminv1.ExplainVerdictResponse{},
		repository:  req.GetRepository(),
		now:         time.Now().UnixNano(),
		minSeverity: minSeverity,
		described:   advisories{},
		throttle:    s.throttleIfLong(ctx),
	}
	tag := req.GetTag()
	if tag == "" && !strings.Contains(req.GetReference(), ":") {
		tag = req.GetReference()
	}
	e.tag = tag
	err = viewAsCaller(ctx, s.ledger, e.repository, func(v callerView) (err error) {
		if e.image, err = v.resolveExisting(e.repository, req.GetReference()); err != nil {
			return err
		}
		if e.out.Image, err = tagVerdict(v.View, e.repository, tag, e.image, e.now); err != nil {
			return err
		}
		if e.out.Blocking, err = v.Blocking(e.repository, tag, e.image, e.now); err != nil {
			return err
		}
		e.View, e.out.Standing = v.View, worstStanding(e.out.GetImage().GetRulings())
		return cmp.Or(
			e.checkTagMove(req.GetTag()),
			e.addSignatures(),
			eachReport(v.View, e.repository, e.image, e.addReport),
			e.addReferrers(),
		)
	})
	if err == nil && len(e.wantedScans) > 0 {
		// Nothing else scans an unused image, so a caller that polls would wait forever. Its next call repeats a failed request.
		_, _ = s.ledger.Propose(ctx, &metav1.Command{
			Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "system:gates", Method: "system"}},
			Kind:     &metav1.Command_WantExaminations{WantExaminations: &metav1.WantExaminations{Wanted: e.wantedScans}},
		})
	}
	return e.out, err
}

// resolveExisting is like resolve, but requires the repository to have the manifest. Reports are stored by digest alone,
// so they would otherwise be readable through any repository.
func (v callerView) resolveExisting(repository, reference string) (meta.Digest, error) {
	d, err := v.resolve(repository, reference)
	if err == nil {
		_, err = v.Manifest(repository, d)
	}
	return d, err
}

// checkTagMove runs the same check as Apply, which also allows a tag to move back to an earlier digest.
func (e *explanation) checkTagMove(tag string) error {
	if tag == "" {
		return nil
	}
	err := e.MayMove(e.repository, tag, e.image, e.now)
	rejection, refused := errors.AsType[*meta.Error](err)
	switch {
	case !refused:
		e.out.Standing = met
		return err
	case rejection.Kind == metav1.Kind_KIND_PENDING:
		e.out.Standing, e.out.Refusal = pending, rejection.Message
		wanted, err := e.Unasked(rejection)
		e.wantedScans = slices.DeleteFunc(wanted, func(w *metav1.Wanted) bool {
			return w.GetExamination() != metav1.Examination_EXAMINATION_SCAN
		})
		return err
	default:
		e.out.Standing, e.out.Refusal = unmet, rejection.Message
	}
	return nil
}

func (e *explanation) addSignatures() error {
	verdict, readErr := e.Verdict(e.repository, e.image)
	all, err := e.Judged(e.repository, e.image, e.now)
	e.out.Examined, e.out.Policy = actOf(verdict.GetExamined()), verdict.GetPolicy()
	for _, j := range all {
		s := &adminv1.ImageSignature{
			Id: hex.EncodeToString(j.Row.GetSignature()), Format: j.Row.GetFormat(), Manifest: meta.Digest(j.Row.GetManifest()).String(),
			Signer: j.Signer, Identity: j.Row.GetIdentity(), Result: j.Result, Reason: j.Reason, Until: timestampOf(j.Row.GetUntil()),
		}
		for _, key := range j.Row.GetKeys() {
			s.Keys = append(s.Keys, hex.EncodeToString(key))
		}
		e.out.Signatures = append(e.out.Signatures, s)
	}
	return cmp.Or(readErr, err)
}

func (e *explanation) addReport(platform meta.Digest, scanner string) error {
	row, readErr := e.ReportIn(e.repository, platform, scanner)
	trouble, err := scanTrouble(e.View, e.repository, platform, scanner, row)
	if err := cmp.Or(readErr, err); err != nil {
		return err
	}
	r := &adminv1.ScanReport{
		Platform: platform.String(), Scanner: scanner, Outcome: pending, Trouble: trouble, Program: row.GetProgram(),
		DatabaseTime: timestampOf(row.GetDatabaseTime()), Scanned: timestampOf(row.GetScanned().GetWallTime()),
		Covered: meta.CoveredComponents(row), Unlisted: row.GetOmitted() + row.GetSuppressed(),
	}
	if outcome := row.GetOutcome(); outcome != metav1.ScanOutcome_SCAN_OUTCOME_UNSPECIFIED {
		r.Outcome, r.Duration = outcomeName(outcome), durationpb.New(time.Duration(row.GetDuration()))
	}
	for _, c := range row.GetCounts() {
		r.Unlisted += c.GetCount()
	}
	for _, d := range row.GetDocuments() {
		e.addAttachment(&adminv1.Attachment{Digest: meta.Digest(d.GetManifest()).String(), Kind: d.GetKind(), Type: d.GetFormat()})
	}
	e.out.Reports = append(e.out.Reports, r)
	err = e.addFindings(platform, r)
	r.Unlisted = max(0, r.GetUnlisted()-int32(len(r.GetFindings())))
	return err
}

func (e *explanation) addFindings(platform meta.Digest, r *adminv1.ScanReport) error {
	attachments, err := e.Attachments(e.repository, platform, r.GetScanner())
	if err != nil {
		return err
	}
	for after, more := (*metav1.Finding)(nil), true; more; {
		page, next, err := e.Findings(platform, r.GetScanner(), after, defaultPageSize)
		if err := cmp.Or(err, e.throttle()); err != nil {
			return err
		}
		for _, f := range page {
			after = f
			if f.GetSeverity() < e.minSeverity || e.listed == maxFindings {
				return nil
			}
			exemption, err := e.ExemptionFor(e.repository, e.tag, e.image, platform, f, e.now)
			if err != nil {
				return err
			}
			e.listed++
			listed := vulnerabilityOf(f, meta.WithStatement(attachments, f), exemption.GetName())
			if err := e.described.add(e.View, r.GetScanner(), listed); err != nil {
				return err
			}
			r.Findings = append(r.Findings, listed)
		}
		more = next
	}
	return nil
}

// addReferrers adds the referrers that no scan has read, except signatures.
func (e *explanation) addReferrers() error {
	all, err := e.ReferrerSummaries(e.repository, e.image, "", maxNamesPerManifest)
	for _, r := range all {
		known := slices.ContainsFunc(e.out.GetAttachments(), func(a *adminv1.Attachment) bool { return a.GetDigest() == r.Digest.String() })
		if !known && !meta.IsSignatureType(r.ArtifactType) {
			e.addAttachment(&adminv1.Attachment{Digest: r.Digest.String(), Kind: "referrer", Type: meta.Line(r.ArtifactType, 300)})
		}
	}
	return err
}

// addAttachment skips manifests that this repository lacks, because a report may come from a scan in another repository.
func (e *explanation) addAttachment(a *adminv1.Attachment) {
	d, _ := meta.ParseDigest(a.GetDigest()) // formatted from a valid digest
	same := func(b *adminv1.Attachment) bool { return a.GetDigest() == b.GetDigest() && a.GetType() == b.GetType() }
	if _, err := e.Manifest(e.repository, d); err == nil && !slices.ContainsFunc(e.out.GetAttachments(), same) {
		e.out.Attachments = append(e.out.Attachments, a)
	}
}
