package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// A plan sends each change to the registry as a dry run. Terraform plans one resource at a time, so another resource may resolve a
// problem such as a missing signer. Only the problems that the registry marks as unconditional are therefore errors.

// previewDeletion validates the deletion of an object, and shows its consequences. It rejects the deletion of a project with
// images, which would otherwise fail only after Terraform has deleted the project's other resources.
func (r *objectResource) previewDeletion(ctx context.Context, name string, diags *diag.Diagnostics) {
	req := r.deletionRequest(name)
	req.DryRun, req.Review = true, true
	r.run.addRelated(r.kind, name, req)
	res, err := r.client.apply(ctx, req)
	r.warn(diags, name, res.GetWarnings()...)
	problems := slices.DeleteFunc(problemsOf(err), func(p *adminv1.ObjectProblem) bool { return !p.GetUnconditional() || p.Index != nil })
	r.reportProblems(diags, "delete", name, problems)
	if err != nil {
		r.run.forget(r.kind, name)
	}
	if err != nil && !isRejection(err) {
		r.report(diags, "plan", name, err)
	}
}

// previewWrite validates a new or changed object, and shows its consequences. previous is the name in the state, if any.
func (r *objectResource) previewWrite(ctx context.Context, config, plan values, previous string, replaces bool, diags *diag.Diagnostics) {
	known, unknowns := r.kind.withoutUnknown(config)
	o, _, err := r.desired(known, maps.Clone(plan))
	if err != nil {
		r.report(diags, "plan", previous, err)
		return
	}
	name, action := o.GetName(), "create"
	if previous != "" {
		action = "update"
	}
	if slices.ContainsFunc(unknowns, func(a attribute) bool { return a.identifies }) {
		name = ""
	}
	req := &adminv1.ApplyObjectsRequest{Objects: []*adminv1.Object{o}, DryRun: true, Review: true, TakeOver: true}
	req.Deletions = r.renamedFrom(previous, o.GetName())
	// The known part of a retention rule could keep or delete other tags than the whole rule.
	if len(unknowns) == 0 || (name != "" && r.kind.id != retentionRuleKind.id) {
		r.run.addRelated(r.kind, name, req)
	}
	res, err := r.client.apply(ctx, req)
	if err != nil {
		r.run.forget(r.kind, name)
	}
	certain := slices.DeleteFunc(problemsOf(err), func(p *adminv1.ObjectProblem) bool {
		return !p.GetUnconditional() || p.GetIndex() != 0 || mayResultFrom(unknowns, p)
	})
	switch {
	case len(certain) > 0:
		r.reportProblems(diags, action, name, certain)
	case err != nil && !isRejection(err):
		r.report(diags, "plan", name, err)
	case len(unknowns) > 0:
		if r.kind.isRule() {
			r.warn(diags, name, fmt.Sprintf("the effect of %s on existing tags is not previewed, because %s is not known yet",
				strings.TrimSpace(r.typeName()+" "+name), unknowns[0].name))
		}
	case err == nil:
		r.warn(diags, name, res.GetWarnings()...)
	case replaces && r.kind.isRule() && connect.CodeOf(err) == connect.CodeNotFound: // a mistyped project would cost the old rule
		r.report(diags, action, name, err)
	case replaces && previous == name: // the dry run was an update, which the registry rejects
	default:
		r.warn(diags, name, "the apply will fail, unless another change of this plan resolves this: "+err.Error())
	}
}

// isRejection reports whether the registry has evaluated a request and rejected it.
func isRejection(err error) bool {
	code := connect.CodeOf(err)
	return len(problemsOf(err)) > 0 ||
		code == connect.CodePermissionDenied ||
		(code == connect.CodeFailedPrecondition && connect.IsWireError(err))
}

// standIns has valid values for unknown required attributes. The registry reports only an object's first problem, so an omitted
// value would hide the others.
var standIns = map[string]string{"who": "everybody", "role": "developer", "repositories": "**", "tags": "*"}

// withoutUnknown returns a configuration for validating the known values, and the attributes that are not fully known. The kind's
// example replaces an unknown name.
func (k kind) withoutUnknown(config values) (known values, unknowns []attribute) {
	known = maps.Clone(config)
	for _, a := range k.bind(&adminv1.Object{Name: k.example}) {
		v := config[a.name]
		if v.IsFullyKnown() {
			continue
		}
		unknowns = append(unknowns, a)
		if a.identifies {
			known[a.name] = a.get()
		} else if standIn, ok := standIns[a.name]; ok && a.isRequired {
			known[a.name] = a.or(standIn).fallback
		}
	}
	return known, unknowns
}

// validatedWith has, for some fields, all attributes on which their validity depends.
var validatedWith = map[string][]string{
	"name":                {"name", "project", "subject", "prefix", "repositories", "source", "target"},
	"repositories":        {"name", "repositories", "source", "target"},
	"except_repositories": {"except_repositories"},
	"role":                {"role"},
	"tags":                {"tags", "role"},
	"except_tags":         {"except_tags"},
	"schedule":            {"schedule", "approve_above", "source", "target", "events"},
}

// mayResultFrom reports whether a problem may disappear once the attributes are known.
func mayResultFrom(unknowns []attribute, p *adminv1.ObjectProblem) bool {
	inputs, listed := validatedWith[strings.TrimPrefix(p.GetField(), "rule.")]
	return slices.ContainsFunc(unknowns, func(a attribute) bool { return !listed || slices.Contains(inputs, a.name) })
}

// warn shows the warnings that this run has not shown yet. They form one diagnostic with the object's name in its summary, because
// Terraform hides all but one of the warnings that have the same summary.
func (r *objectResource) warn(diags *diag.Diagnostics, name string, warnings ...string) {
	var lines []string
	for _, warning := range warnings {
		if r.run.markShown(warning) {
			lines = append(lines, units.Escape(warning))
		}
	}
	if len(lines) > 0 {
		diags.AddWarning(units.Escape(strings.TrimSpace("Warning from Pontoon about "+r.typeName()+" "+name)), strings.Join(lines, "\n\n"))
	}
}
