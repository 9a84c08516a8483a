package scan

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file keeps each repository's SBOMs and VEX statements for a scan report up to date (SCAN-5).

// record stores the result of a completed scan. The attachments of trusted repositories are stored first, so that a policy never
// sees the vulnerabilities without the statements about them.
func (p *pipeline) record(ctx context.Context, item workItem, report *metav1.Report, findings []*metav1.Finding) error {
	isolated, repositories, err := p.repositoriesWith(ctx, item)
	if err != nil {
		return err
	}
	if !isolated {
		if report.Documents, err = p.annotateShared(ctx, item, repositories, findings); err != nil {
			return err
		}
		return p.write(ctx, item, report, findings)
	}
	if err := p.attachEverywhere(ctx, item, repositories, findings); err != nil {
		return err
	}
	return p.write(ctx, item, report, findings)
}

// repositoriesWith returns the repositories that contain an image and that this scanner covers, starting with the item's
// own. isolated reports whether the cluster stores attachments per repository; if not, uncovered repositories are
// included.
func (p *pipeline) repositoriesWith(ctx context.Context, item workItem) (isolated bool, repositories []string, err error) {
	err = p.view(ctx, func(v *meta.View) (err error) {
		isolated = v.IsolatesAttachments()
		repositories, err = v.RepositoriesWith(item.digest, maxRepositories)
		return err
	})
	others := slices.DeleteFunc(repositories, func(name string) bool { return name == item.repository || (isolated && !p.covers(name)) })
	return isolated, append([]string{item.repository}, others...), err
}

// attachEverywhere updates the item's repository and the trusted ones. It only queues the others, whose attachments must
// not delay the report.
func (p *pipeline) attachEverywhere(ctx context.Context, item workItem, repositories []string, findings []*metav1.Finding) error {
	for _, repository := range repositories {
		other := workItem{repository, item.digest}
		if other != item && !policy.Covers(p.HonourVEX, repository) {
			p.queue.Add(other, priorityRescan) // if the queue is full, the next sweep adds it
		} else if err := p.attach(ctx, other, findings); err != nil {
			return err
		}
	}
	return nil
}

// attach evaluates the documents in the item's repository against the vulnerabilities, and stores the result if it has
// changed.
func (p *pipeline) attach(ctx context.Context, item workItem, findings []*metav1.Finding) error {
	if p.Cache != nil && policy.Covers(p.HonourCopiedVEX, item.repository) {
		if err := p.Cache.FetchAttestations(ctx, item.repository, item.digest); err != nil && ctx.Err() == nil {
			p.Log.Warn("failed to fetch the attachments of a cached image",
				"repository", item.repository, "digest", item.digest.String(), "error", err)
			p.queue.Schedule(item, time.Now().Add(retryDelay))
		}
	}
	attachments, err := p.evaluate(ctx, item, []string{item.repository}, findings)
	if err != nil {
		return err
	}
	var put *metav1.PutReport
	err = p.view(ctx, func(v *meta.View) (err error) {
		put, err = v.PlanAttachments(item.repository, item.digest, p.Name, attachments)
		return err
	})
	if err == nil && put != nil {
		err = p.propose(ctx, &metav1.Command{Kind: &metav1.Command_PutReport{PutReport: put}})
	}
	p.failures.update(item, slices.ContainsFunc(attachments.GetDocuments(), isUnread))
	return err
}

// evaluate reads the documents that are attached to an image in some repositories, and returns the vulnerabilities that their
// statements apply to. A trusted document that cannot be read may withdraw earlier statements, so those stop counting.
func (p *pipeline) evaluate(
	ctx context.Context, item workItem, repositories []string, findings []*metav1.Finding,
) (*metav1.AttachmentReport, error) {
	var found []document
	err := p.view(ctx, func(v *meta.View) (err error) {
		found, err = p.documents(v, repositories, item.digest)
		return cmp.Or(err, p.setNames(v, found))
	})
	if err != nil {
		return nil, err
	}
	byID := map[string][]*metav1.Finding{}
	for _, f := range findings {
		id := strings.ToUpper(f.GetId())
		byID[id] = append(byID[id], f)
	}
	for i := len(found) - 1; i >= 0; i-- { // oldest first
		d := &found[i]
		if !isVEX(d.Document) {
			continue
		}
		p.vexIndex.add(meta.Digest(d.GetManifest()), item)
		readErr := p.apply(ctx, item, d, byID)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if readErr == nil {
			continue
		}
		d.Trouble = meta.Line(readErr.Error(), maxDocumentError)
		p.Log.Warn("a VEX document cannot be read",
			"repository", d.repository, "manifest", meta.Digest(d.GetManifest()).String(), "error", d.GetTrouble())
		for older := i + 1; older < len(found) && d.trusted && d.GetFormat() == openVEX; older++ {
			found[older].distrust("a later VEX document cannot be read")
		}
	}
	out := &metav1.AttachmentReport{Documents: rowsOf(found), Trusted: policy.Covers(p.HonourVEX, item.repository)}
	for _, f := range findings {
		annotated := annotate(f, found, out.GetDocuments())
		if !annotated.GetVexHonoured() {
			annotated = cmp.Or(annotateLegacy(f, found), annotated)
		}
		if annotated != nil {
			out.Statements = append(out.Statements, annotated)
		}
	}
	return out, nil
}

// annotate returns a copy of a vulnerability with its suppression, or nil if all statements that suppress it are withdrawn.
func annotate(f *metav1.Finding, found []document, rows []*metav1.Document) (out *metav1.Finding) {
	var all []statement
	for _, d := range found {
		if s, ok := d.latest[f]; ok {
			all = append(all, s)
		}
	}
	for _, s := range all {
		if s.suppression() == "" || slices.ContainsFunc(all, func(other statement) bool { return other.withdraws(s) }) {
			continue
		}
		if out == nil || (s.from.trusted && !out.GetVexHonoured()) {
			out = proto.CloneOf(f)
			out.Vex, out.VexHonoured = s.suppression()+s.from.remark, s.from.trusted
		}
		if s.from.trusted {
			out.VexDocuments |= 1 << slices.IndexFunc(rows, func(row *metav1.Document) bool { return proto.Equal(row, s.from.Document) })
		}
	}
	return out
}

// apply reads one VEX document and matches its statements. The error says why some or all of them are ignored.
func (p *pipeline) apply(ctx context.Context, item workItem, d *document, byID map[string][]*metav1.Finding) error {
	switch {
	case d.listErr != nil:
		return d.listErr
	case d.GetFormat() != openVEX && d.trusted:
		return errors.New("only OpenVEX is evaluated")
	case d.GetFormat() != openVEX:
		return nil
	}
	body, err := p.readDocument(ctx, item, d)
	if err != nil {
		return err
	}
	parsed, err := parseVEX(body)
	if err != nil {
		return err
	}
	// A pusher in an untrusted repository can move a tag or build an index, and so present a statement for another image.
	if !policy.Covers(p.HonourVEX, d.repository) && d.GetPlace() != "referrer" && !parsed.hasAnySubject(d.subjects) {
		d.distrust("it was written for another image")
	}
	d.revision = parsed.revision
	return errors.Join(d.matchStatements(parsed.statements, byID), parsed.validate())
}

// reevaluate evaluates the current documents against the vulnerabilities of the last scan.
func (p *pipeline) reevaluate(ctx context.Context, m image) error {
	isolated, repositories, err := p.repositoriesWith(ctx, m.workItem)
	if err != nil {
		return err
	}
	shared := len(m.report.GetDocuments()) > 0 // the report was written before the cluster reached command version 10
	if isolated {
		repositories = repositories[:1:1]
	}
	var findings []*metav1.Finding
	err = p.view(ctx, func(v *meta.View) error {
		found, err := p.documents(v, repositories, m.digest)
		if err == nil && (shared || (len(found) > 0 && (!isolated || isVEX(found[0].Document)))) {
			findings, _, err = v.Findings(m.digest, p.Name, nil, 2*meta.MaxFindings)
		}
		return err
	})
	switch {
	case err != nil:
		return ignoreNotFound(err)
	case !isolated:
		return p.reevaluateShared(ctx, m, repositories, findings)
	case shared:
		return p.isolate(ctx, m, findings)
	}
	return p.attach(ctx, m.workItem, findings)
}
