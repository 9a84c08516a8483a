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

// findingsBound is how many findings one answer lists.
const findingsBound = 10_000

// explanation is one answer in the making.
type explanation struct {
	*meta.View
	out        *adminv1.ExplainVerdictResponse
	repository string
	image      meta.Digest
	now        int64
	least      metav1.Severity
	listed     int
	rest       func() error
}

func (s verdicts) ExplainVerdict(ctx context.Context, req *adminv1.ExplainVerdictRequest) (*adminv1.ExplainVerdictResponse, error) {
	least, err := severityOf(req.GetSeverity())
	if err := cmp.Or(err, meta.ParseRepository(req.GetRepository()), meta.ParseTag(cmp.Or(req.GetTag(), "none"))); err != nil {
		return nil, err
	}
	e := explanation{out: &adminv1.ExplainVerdictResponse{}, repository: req.GetRepository(), now: time.Now().UnixNano(), least: least, rest: s.rest(ctx)}
	tag := req.GetTag()
	if tag == "" && !strings.Contains(req.GetReference(), ":") {
		tag = req.GetReference()
	}
	return e.out, look(ctx, s.ledger, e.repository, func(v sight) (err error) {
		if e.image, err = v.image(e.repository, req.GetReference()); err != nil {
			return err
		}
		if e.out.Image, err = tagVerdict(v.View, e.repository, tag, e.image, e.now); err != nil {
			return err
		}
		if e.out.Blocking, err = v.Blocking(e.repository, tag, e.image, e.now); err != nil {
			return err
		}
		e.View, e.out.Standing = v.View, worst(e.out.GetImage().GetRulings())
		return cmp.Or(e.move(req.GetTag()), e.signatures(), eachReport(v.View, e.repository, e.image, e.report), e.referrers())
	})
}

// image is source for a manifest that the repository has: reports go by digest alone.
func (v sight) image(repository, reference string) (meta.Digest, error) {
	d, err := v.source(repository, reference)
	if err == nil {
		_, err = v.Manifest(repository, d)
	}
	return d, err
}

// move asks as Apply would, which lets a tag go back to what it had.
func (e *explanation) move(tag string) error {
	if tag == "" {
		return nil
	}
	err := e.MayMove(e.repository, tag, e.image, e.now)
	refusal, refused := errors.AsType[*meta.Error](err)
	switch {
	case !refused:
		e.out.Standing = met
		return err
	case refusal.Kind == metav1.Kind_KIND_PENDING:
		e.out.Standing, e.out.Refusal = pending, refusal.Message
	default:
		e.out.Standing, e.out.Refusal = unmet, refusal.Message
	}
	return nil
}

func (e *explanation) signatures() error {
	verdict, unread := e.Verdict(e.repository, e.image)
	all, err := e.Judged(e.repository, e.image, e.now)
	e.out.Examined, e.out.Policy = actOf(verdict.GetExamined()), verdict.GetPolicy()
	for _, j := range all {
		s := &adminv1.ImageSignature{
			Id: hex.EncodeToString(j.Row.GetSignature()), Format: j.Row.GetFormat(), Manifest: meta.Digest(j.Row.GetManifest()).String(),
			Signer: j.Signer, Identity: j.Row.GetIdentity(), Result: j.Result, Reason: j.Reason, Until: wallTime(j.Row.GetUntil()),
		}
		for _, key := range j.Row.GetKeys() {
			s.Keys = append(s.Keys, hex.EncodeToString(key))
		}
		e.out.Signatures = append(e.out.Signatures, s)
	}
	return cmp.Or(unread, err)
}

func (e *explanation) report(platform meta.Digest, scanner string) error {
	row, unread := e.ReportIn(e.repository, platform, scanner)
	trouble, err := scanTrouble(e.View, e.repository, platform, scanner, row)
	if err := cmp.Or(unread, err); err != nil {
		return err
	}
	r := &adminv1.ScanReport{
		Platform: platform.String(), Scanner: scanner, Outcome: pending, Trouble: trouble, Program: row.GetProgram(),
		DatabaseTime: wallTime(row.GetDatabaseTime()), Scanned: wallTime(row.GetScanned().GetWallTime()), Covered: row.GetCovered(),
		Unlisted: row.GetOmitted() + row.GetSuppressed(),
	}
	if outcome := row.GetOutcome(); outcome != metav1.ScanOutcome_SCAN_OUTCOME_UNSPECIFIED {
		r.Outcome, r.Duration = strings.ToLower(strings.TrimPrefix(outcome.String(), "SCAN_OUTCOME_")), durationpb.New(time.Duration(row.GetDuration()))
	}
	for _, c := range row.GetCounts() {
		r.Unlisted += c.GetCount()
	}
	for _, d := range row.GetDocuments() {
		e.attach(&adminv1.Attachment{Digest: meta.Digest(d.GetManifest()).String(), Kind: d.GetKind(), Type: d.GetFormat()})
	}
	e.out.Reports = append(e.out.Reports, r)
	err = e.findings(platform, r)
	r.Unlisted = max(0, r.GetUnlisted()-int32(len(r.GetFindings())))
	return err
}

func (e *explanation) findings(platform meta.Digest, r *adminv1.ScanReport) error {
	own, err := e.Attachments(e.repository, platform, r.GetScanner())
	if err != nil {
		return err
	}
	for after, more := (*metav1.Finding)(nil), true; more; {
		page, next, err := e.Findings(platform, r.GetScanner(), after, pageDefault)
		if err := cmp.Or(err, e.rest()); err != nil {
			return err
		}
		for _, f := range page {
			if after = f; f.GetSeverity() < e.least || e.listed == findingsBound {
				return nil
			}
			exemption, err := e.Exemption(e.repository, e.image, platform, f, e.now)
			if err != nil {
				return err
			}
			e.listed++
			r.Findings = append(r.Findings, &adminv1.Vulnerability{
				Id: f.GetId(), Severity: meta.SeverityName(f.GetSeverity()), Package: f.GetPackage(), Version: f.GetVersion(), Fixed: f.GetFixed(),
				Title: f.GetTitle(), Link: f.GetLink(), FirstSeen: wallTime(f.GetFirstSeen()), Exemption: exemption.GetName(),
				Vex: meta.WithStatement(own, f).GetVex(), VexHonoured: meta.WithStatement(own, f).GetVexHonoured(),
			})
		}
		more = next
	}
	return nil
}

// referrers adds those that no scan has read.
func (e *explanation) referrers() error {
	all, _, err := e.Referrers(e.repository, e.image, "", meta.ReferrerCursor{}, namesBound)
	for _, r := range all {
		known := slices.ContainsFunc(e.out.GetAttachments(), func(a *adminv1.Attachment) bool { return a.GetDigest() == r.Digest.String() })
		if !known && !meta.IsSignatureType(r.ArtifactType) {
			e.attach(&adminv1.Attachment{Digest: r.Digest.String(), Kind: "referrer", Type: meta.Line(r.ArtifactType, 300)})
		}
	}
	return err
}

// attach passes over what this repository lacks: a report may come of a scan in another.
func (e *explanation) attach(a *adminv1.Attachment) {
	d, _ := meta.ParseDigest(a.GetDigest()) // it was made of one
	same := func(b *adminv1.Attachment) bool { return a.GetDigest() == b.GetDigest() && a.GetType() == b.GetType() }
	if _, err := e.Manifest(e.repository, d); err == nil && !slices.ContainsFunc(e.out.GetAttachments(), same) {
		e.out.Attachments = append(e.out.Attachments, a)
	}
}
