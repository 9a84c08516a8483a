package scan

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Until a cluster has version 10, VEX statements can be stored only in the report that all repositories share. This file keeps
// trusted statements in effect during an upgrade, and moves them out of the shared report afterwards.

// annotateShared writes the statements of the trusted repositories into findings, and returns their documents.
func (l *lane) annotateShared(ctx context.Context, j workItem, repositories []string, findings []*metav1.Finding) ([]*metav1.Document, error) {
	trusted := slices.DeleteFunc(slices.Clone(repositories), func(name string) bool { return !policy.Covers(l.HonourVEX, name) })
	slices.Sort(trusted)
	all, err := l.evaluate(ctx, j, trusted, findings)
	statements := map[[3]string]*metav1.Finding{}
	name := func(f *metav1.Finding) [3]string { return [3]string{f.GetId(), f.GetPackage(), f.GetVersion()} }
	for _, s := range all.GetStatements() {
		statements[name(s)] = s
	}
	for _, f := range findings {
		f.Vex, f.VexHonoured = statements[name(f)].GetVex(), statements[name(f)].GetVexHonoured()
	}
	for _, d := range all.GetDocuments() {
		d.Trouble = "" // a field of version 10
	}
	return all.GetDocuments(), err
}

// reviseShared updates the statements in the shared report.
func (l *lane) reviseShared(ctx context.Context, m image, repositories []string, old []*metav1.Finding) (err error) {
	if m.report.GetOutcome() != done {
		return nil
	}
	var findings []*metav1.Finding
	for _, f := range old {
		findings = append(findings, proto.CloneOf(f))
	}
	report := proto.CloneOf(m.report)
	if report.Documents, err = l.annotateShared(ctx, m.workItem, repositories, findings); err != nil {
		return err
	}
	if sameDocuments(report.GetDocuments(), m.report.GetDocuments()) && slices.EqualFunc(old, findings, func(a, b *metav1.Finding) bool { return proto.Equal(a, b) }) {
		return nil
	}
	return l.write(ctx, m.workItem, report, findings)
}

// isolate moves documents and statements from the shared report to the repositories that hold them. The time of the scan is kept.
func (l *lane) isolate(ctx context.Context, m image, findings []*metav1.Finding) error {
	for _, f := range findings {
		f.Vex, f.VexHonoured = "", false
	}
	_, repositories, err := l.holders(ctx, m.workItem)
	if err == nil {
		err = l.attachEverywhere(ctx, m.workItem, repositories, findings)
	}
	if err != nil {
		return err
	}
	steps, err := l.plan(ctx, m.workItem, &metav1.Report{Scanner: l.Name, Outcome: done}, findings)
	if err != nil {
		return err
	}
	last := steps[len(steps)-1]
	last.Report, last.DropDocuments = nil, true
	return l.proposeAll(ctx, steps)
}
