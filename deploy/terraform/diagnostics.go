package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

var errExists = errors.New("it already exists")

// attributeOfField has the attributes whose names differ from those of the server's fields.
var attributeOfField = map[string]string{
	"fresh": "tag_ttl", "stale": "max_stale", "namespaces": "ns", "client_certificate": "client_cert",
	"requests_per_second": "requests", "bytes_per_second": "bandwidth", "deletes": "delete",
	"held": "trash", "unnamed": "unreferenced", "except": "except_repositories",
}

// inUseHint explains a failure that a correct plan can have, because Terraform deletes objects before it updates their users.
const inUseHint = ". If the plan also changes the objects that use it: to rename it, add lifecycle { create_before_destroy = true }; " +
	"to delete it, apply their changes first"

// addError adds an error about an object. If the error concerns one attribute, Terraform shows that attribute's line.
func (r *objectResource) addError(diags *diag.Diagnostics, action, name, field, detail string) {
	summary := units.Escape(strings.TrimSpace(fmt.Sprintf("Cannot %s %s %s", action, r.typeName(), name)))
	if slices.ContainsFunc(r.kind.attributes(), func(a attribute) bool { return a.name == field }) {
		diags.AddAttributeError(path.Root(field), summary, units.Escape(detail))
	} else {
		diags.AddError(summary, units.Escape(detail))
	}
}

// report adds the diagnostics for a failed action.
func (r *objectResource) report(diags *diag.Diagnostics, action, name string, err error) {
	problems := problemsOf(err)
	exists := slices.ContainsFunc(problems, func(p *adminv1.ObjectProblem) bool {
		return p.GetReason() == adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_EXISTS ||
			p.GetReason() == adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_NOT_MANAGED
	})
	switch invalid, _ := errors.AsType[*attributeError](err); {
	case exists || errors.Is(err, errExists):
		r.addError(diags, action, name, "", r.describeExisting(name))
	case invalid != nil:
		r.addError(diags, action, name, invalid.name, invalid.Error())
	case len(problems) == 0:
		r.addError(diags, action, name, "", err.Error())
	default:
		r.reportProblems(diags, action, name, problems)
	}
}

// reportProblems adds an error for each problem that the registry has found.
func (r *objectResource) reportProblems(diags *diag.Diagnostics, action, name string, problems []*adminv1.ObjectProblem) {
	for _, p := range problems {
		field, message := strings.TrimPrefix(p.GetField(), "rule."), p.GetMessage()+r.seeAttributes(p.GetRelatedFields())
		field = cmp.Or(attributeOfField[field], field)
		if p.GetReason() == adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_IN_USE && r.kind.id != projectKind.id {
			message += inUseHint
		}
		r.addError(diags, action, name, field, strings.TrimPrefix(field+": "+message, ": "))
	}
}

// seeAttributes returns a suffix for a message that names the attributes for related fields, or "" if the resource has none.
func (r *objectResource) seeAttributes(related []string) string {
	var names []string
	for _, field := range related {
		name := cmp.Or(attributeOfField[field], field)
		if slices.ContainsFunc(r.kind.attributes(), func(a attribute) bool { return a.name == name }) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return " (see " + strings.Join(names, ", ") + ")"
}

// describeExisting says what to do about an object that cannot be created because it exists.
func (r *objectResource) describeExisting(name string) string {
	advice := fmt.Sprintf("It already exists. To manage it with Terraform, import it: add an import block with id = %q, and apply again.",
		name)
	if r.kind.id == memberKind.id && strings.HasSuffix(name, ":"+r.client.username) { // the creator of a project becomes its admin
		advice += " If the provider's account gets its permissions from this membership, remove the resource instead: " +
			"a destroy would delete it before the project."
	}
	return advice
}
