package scan

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Until a cluster reaches command version 10, VEX statements can be stored only in the report that all repositories
// share. This file keeps trusted statements in effect during an upgrade, and moves them out of the shared report
// afterwards.

// annotateShared writes the statements of the trusted repositories into findings, and returns their documents.
func (p *pipeline) annotateShared(
	ctx context.Context, item workItem, repositories []string, findings []*metav1.Finding,
) ([]*metav1.Document, error) {
	trusted := slices.DeleteFunc(slices.Clone(repositories), func(name string) bool { return !policy.Covers(p.HonourVEX, name) })
	slices.Sort(trusted)
	all, err := p.evaluate(ctx, item, trusted, findings)
	statements := map[[3]string]*metav1.Finding{}
	name := func(f *metav1.Finding) [3]string { return [3]string{f.GetId(), f.GetPackage(), f.GetVersion()} }
	for _, s := range all.GetStatements() {
		statements[name(s)] = s
	}
	for _, f := range findings {
		f.Vex, f.VexHonoured = statements[name(f)].GetVex(), statements[name(f)].GetVexHonoured()
	}
	for _, d := range all.GetDocuments() {
		d.Trouble = "" // the field requires command version 10
	}
	return all.GetDocuments(), err
}

// reevaluateShared updates the statements in the shared report.
func (p *pipeline) reevaluateShared(ctx context.Context, m image, repositories []string, old []*metav1.Finding) (err error) {
	if m.report.GetOutcome() != outcomeDone {
		return nil
	}
	var findings []*metav1.Finding
	for _, f := range old {
		findings = append(findings, proto.CloneOf(f))
	}
	report := proto.CloneOf(m.report)
	if report.Documents, err = p.annotateShared(ctx, m.workItem, repositories, findings); err != nil {
		return err
	}
	sameFinding := func(a, b *metav1.Finding) bool { return proto.Equal(a, b) }
	if sameDocuments(report.GetDocuments(), m.report.GetDocuments()) && slices.EqualFunc(old, findings, sameFinding) {
		return nil
	}
	return p.write(ctx, m.workItem, report, findings)
}

// isolate moves documents and statements from the shared report to the repositories that hold them. The time of the scan is kept.
func (p *pipeline) isolate(ctx context.Context, m image, findings []*metav1.Finding) error {
	for _, f := range findings {
		f.Vex, f.VexHonoured = "", false
	}
	_, repositories, err := p.repositoriesWith(ctx, m.workItem)
	if err == nil {
		err = p.attachEverywhere(ctx, m.workItem, repositories, findings)
	}
	if err != nil {
		return err
	}
	steps, err := p.plan(ctx, m.workItem, &metav1.Report{Scanner: p.Name, Outcome: outcomeDone}, findings)
	if err != nil {
		return err
	}
	last := steps[len(steps)-1]
	last.Report, last.DropDocuments = nil, true
	return p.proposeAll(ctx, steps)
}
