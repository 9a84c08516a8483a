package scan

import (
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
func (l *lane) record(ctx context.Context, j workItem, report *metav1.Report, findings []*metav1.Finding) error {
	isolated, repositories, err := l.holders(ctx, j)
	if err != nil {
		return err
	}
	if !isolated {
		if report.Documents, err = l.annotateShared(ctx, j, repositories, findings); err != nil {
			return err
		}
		return l.write(ctx, j, report, findings)
	}
	if err := l.attachEverywhere(ctx, j, repositories, findings); err != nil {
		return err
	}
	return l.write(ctx, j, report, findings)
}

// holders returns the repositories that have an image and that this scanner covers, the job's own first.
func (l *lane) holders(ctx context.Context, j workItem) (isolated bool, repositories []string, err error) {
	err = l.view(ctx, func(v *meta.View) (err error) {
		isolated = v.IsolatesAttachments()
		repositories, err = v.RepositoriesWith(j.digest, maxAround)
		return err
	})
	others := slices.DeleteFunc(repositories, func(name string) bool { return name == j.repository || isolated && !l.covers(name) })
	return isolated, append([]string{j.repository}, others...), err
}

// attachEverywhere updates the job's repository and the trusted ones. It only queues the others, whose attachments must not delay
// the report.
func (l *lane) attachEverywhere(ctx context.Context, j workItem, repositories []string, findings []*metav1.Finding) error {
	for _, repository := range repositories {
		other := workItem{repository, j.digest}
		if other != j && !policy.Covers(l.HonourVEX, repository) {
			l.queue.Add(other, again) // without room, the next sweep adds it
		} else if err := l.attach(ctx, other, findings); err != nil {
			return err
		}
	}
	return nil
}

// attach evaluates the documents in the job's repository against the vulnerabilities, and stores the result if it has changed.
func (l *lane) attach(ctx context.Context, j workItem, findings []*metav1.Finding) error {
	if l.Cache != nil && policy.Covers(l.HonourCopiedVEX, j.repository) {
		if err := l.Cache.FetchAttestations(ctx, j.repository, j.digest); err != nil && ctx.Err() == nil {
			l.Log.Warn("failed to fetch the attachments of a cached image", "repository", j.repository, "digest", j.digest.String(), "error", err)
			l.queue.Schedule(j, time.Now().Add(firstRetry))
		}
	}
	own, err := l.evaluate(ctx, j, []string{j.repository}, findings)
	if err != nil {
		return err
	}
	var put *metav1.PutReport
	err = l.view(ctx, func(v *meta.View) (err error) {
		put, err = v.PlanAttachments(j.repository, j.digest, l.Name, own)
		return err
	})
	if err == nil && put != nil {
		err = l.propose(ctx, &metav1.Command{Kind: &metav1.Command_PutReport{PutReport: put}})
	}
	l.failures.update(j, slices.ContainsFunc(own.GetDocuments(), isUnread))
	return err
}

// evaluate reads the documents that are attached to an image in some repositories, and returns the vulnerabilities that their
// statements apply to. A trusted document that cannot be read may withdraw earlier statements, so those stop counting.
func (l *lane) evaluate(ctx context.Context, j workItem, repositories []string, findings []*metav1.Finding) (*metav1.AttachmentReport, error) {
	var found []document
	err := l.view(ctx, func(v *meta.View) (err error) {
		found, err = l.documents(v, repositories, j.digest)
		return err
	})
	if err != nil {
		return nil, err
	}
	byID, latest := map[string][]*metav1.Finding{}, map[*metav1.Finding]statement{}
	for _, f := range findings {
		id := strings.ToUpper(f.GetId())
		byID[id] = append(byID[id], f)
	}
	for i := len(found) - 1; i >= 0; i-- { // the oldest first
		d := &found[i]
		if !isVEX(d.Document) {
			continue
		}
		l.vouched.add(meta.Digest(d.GetManifest()), j)
		unread := l.apply(ctx, j, d, byID, latest)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if unread == nil {
			continue
		}
		d.Trouble = meta.Line(unread.Error(), maxDocumentTrouble)
		l.Log.Warn("a VEX document cannot be read", "repository", d.repository, "manifest", meta.Digest(d.GetManifest()).String(), "error", d.GetTrouble())
		for older := i + 1; older < len(found) && d.honoured && d.GetFormat() == openVEX; older++ {
			found[older].distrust("a later VEX document cannot be read")
		}
	}
	out := &metav1.AttachmentReport{Documents: rowsOf(found), Trusted: policy.Covers(l.HonourVEX, j.repository)}
	for f, s := range latest {
		if s.says() != "" {
			f = proto.CloneOf(f)
			f.Vex, f.VexHonoured = s.says()+s.from.remark, s.from.honoured
			out.Statements = append(out.Statements, f)
		}
	}
	return out, nil
}

// apply reads one VEX document and adds its statements to latest. The error says why some or all of them are ignored.
func (l *lane) apply(ctx context.Context, j workItem, d *document, byID map[string][]*metav1.Finding, latest map[*metav1.Finding]statement) error {
	switch {
	case d.unlisted != nil:
		return d.unlisted
	case d.GetFormat() != openVEX && d.honoured:
		return errors.New("only OpenVEX is evaluated")
	case d.GetFormat() != openVEX:
		return nil
	}
	body, err := l.body(ctx, j, d)
	if err != nil {
		return err
	}
	parsed, err := parseVEX(body)
	if err != nil {
		return err
	}
	// A pusher in an untrusted repository can move a tag or build an index, and so present a statement for another image.
	if !policy.Covers(l.HonourVEX, d.repository) && d.GetPlace() != "referrer" && !parsed.isAboutAny(d.subjects) {
		d.distrust("it was written for another image")
	}
	return errors.Join(d.weigh(parsed.statements, byID, latest), parsed.validate())
}

// revise evaluates the current documents against the vulnerabilities of the last scan.
func (l *lane) revise(ctx context.Context, m image) error {
	isolated, repositories, err := l.holders(ctx, m.workItem)
	if err != nil {
		return err
	}
	shared := len(m.report.GetDocuments()) > 0 // it was written before version 10
	if isolated {
		repositories = repositories[:1:1]
	}
	var findings []*metav1.Finding
	err = l.view(ctx, func(v *meta.View) error {
		found, err := l.documents(v, repositories, m.digest)
		if err == nil && (shared || len(found) > 0 && (!isolated || isVEX(found[0].Document))) {
			findings, _, err = v.Findings(m.digest, l.Name, nil, 2*meta.MaxFindings)
		}
		return err
	})
	switch {
	case err != nil:
		return unlessGone(err)
	case !isolated:
		return l.reviseShared(ctx, m, repositories, findings)
	case shared:
		return l.isolate(ctx, m, findings)
	}
	return l.attach(ctx, m.workItem, findings)
}
