package objectfile

import (
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/retentionfile"
	"github.com/pontoon-registry/pontoon/cmd/verdictfile"
	"github.com/pontoon-registry/pontoon/meta/retention"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func parseRetentionRule(e *entry) []*adminv1.Object {
	rule, warnings := retentionfile.ParseRule(e.Reader, e.node, "registry_wide")
	for _, text := range warnings {
		e.file.warn(0, "", text)
	}
	e.peek()
	return retentionRule(&adminv1.RetentionRuleSpec{Rule: rule, RegistryFile: e.optionalFlag("registry_wide")})
}

func retentionRule(spec *adminv1.RetentionRuleSpec) []*adminv1.Object {
	return one(retention.FullName(spec.GetRule()), &adminv1.Object{Spec: &adminv1.Object_RetentionRule{RetentionRule: spec}})
}

func formatRetentionRule(m mapping, o *adminv1.Object) {
	rule := proto.CloneOf(o.GetRetentionRule().GetRule())
	rule.Name = strings.TrimPrefix(o.GetName(), retention.Project(rule)+"/")
	if retention.FullName(rule) != o.GetName() {
		rule.Name = o.GetName()
	}
	m.include(retentionfile.FormatRule(rule))
	m.flag("registry_wide", o.GetRetentionRule().GetRegistryFile())
}

func formatRetentionSchedule(m mapping, o *adminv1.Object) {
	spec := o.GetRetentionSchedule()
	m.include(retentionfile.FormatSettings(&metav1.RetentionPolicy{Schedule: spec.GetSchedule(), ApproveAbove: spec.GetApproveAbove()}))
}

// policy returns the policy that the entry belongs to, and the prefix of its objects' names.
func (e *entry) policy() (p *verdictfile.Entries, prefix string) {
	project := e.file.Project
	e.peek()
	if e.keys["name"] != nil {
		if before, _, ok := strings.Cut(e.keys["name"].Value, "/"); ok {
			project = before
		}
	}
	if e.file.policies[project] == nil {
		e.file.policies[project] = &verdictfile.Entries{Project: project}
	}
	if project != "" {
		prefix = project + "/"
	}
	return e.file.policies[project], prefix
}

func parseSigner(e *entry) (objects []*adminv1.Object) {
	p, prefix := e.policy()
	signers, files, warnings := p.Signers(e.Reader, e.file.folder, e.node)
	for _, path := range files {
		e.file.referenced[realPath(path)] = true
	}
	for _, text := range warnings {
		e.file.warn(e.node.Line, "", text)
	}
	for _, s := range signers {
		objects = append(objects, one(prefix+s.GetName(), &adminv1.Object{Spec: &adminv1.Object_Signer{Signer: s}})...)
	}
	return objects
}

func formatSigner(m mapping, o *adminv1.Object) {
	s := proto.CloneOf(o.GetSigner())
	s.Name = o.GetName()
	m.include(verdictfile.FormatSigner(s))
}

func parseSignatureRule(e *entry) []*adminv1.Object {
	p, prefix := e.policy()
	rule := p.Requirement(e.Reader, e.node)
	return one(prefix+rule.GetName(), &adminv1.Object{Spec: &adminv1.Object_SignatureRule{SignatureRule: rule}})
}

func formatSignatureRule(m mapping, o *adminv1.Object) {
	rule := proto.CloneOf(o.GetSignatureRule())
	rule.Name = o.GetName()
	m.include(verdictfile.FormatRequirement(rule))
}

func parseVulnerabilityRule(e *entry) []*adminv1.Object {
	p, prefix := e.policy()
	rule := p.Gate(e.Reader, e.node)
	return one(prefix+rule.GetName(), &adminv1.Object{Spec: &adminv1.Object_VulnerabilityRule{VulnerabilityRule: rule}})
}

func formatVulnerabilityRule(m mapping, o *adminv1.Object) {
	rule := proto.CloneOf(o.GetVulnerabilityRule())
	rule.Name = o.GetName()
	m.include(verdictfile.FormatGate(rule))
}

func parseQuota(e *entry) []*adminv1.Object {
	e.expect("quotas", "project", "bytes", "tags", "trash", "unreferenced")
	e.require("project")
	quota := &metav1.Quota{Bytes: e.size("bytes"), Tags: e.count("tags"), Held: e.size("trash"), Unnamed: e.size("unreferenced")}
	return one(e.word("project"), &adminv1.Object{Spec: &adminv1.Object_Quota{Quota: quota}})
}

func formatQuota(m mapping, o *adminv1.Object) {
	m.word("project", o.GetName())
	m.size("bytes", o.GetQuota().GetBytes())
	m.count("tags", o.GetQuota().GetTags())
	m.size("trash", o.GetQuota().GetHeld())
	m.size("unreferenced", o.GetQuota().GetUnnamed())
}

// parseExemption adds an expired exemption to Set.Expired.
func parseExemption(e *entry) []*adminv1.Object {
	e.expect("exemptions", "name", "id", "reason", "until")
	e.require("name", "id", "reason", "until")
	spec := &adminv1.ExemptionSpec{Id: e.word("id"), Reason: trimBlock(e.word("reason")), Until: e.timestamp("until")}
	objects := one(e.word("name"), &adminv1.Object{Spec: &adminv1.Object_Exemption{Exemption: spec}})
	if spec.GetUntil() != nil && spec.GetUntil().AsTime().Before(time.Now()) {
		e.file.Expired = append(e.file.Expired, objects...)
		return nil
	}
	return objects
}

func formatExemption(m mapping, o *adminv1.Object) {
	m.word("name", o.GetName())
	m.word("id", o.GetExemption().GetId())
	m.word("reason", o.GetExemption().GetReason())
	m.word("until", o.GetExemption().GetUntil().AsTime().Format(time.RFC3339Nano))
}

func parseDescription(e *entry) []*adminv1.Object {
	e.expect("descriptions", "repository", "description", "readme")
	e.require("repository")
	spec := &adminv1.DescriptionSpec{Description: trimBlock(e.word("description")), Readme: e.word("readme")}
	return one(e.word("repository"), &adminv1.Object{Spec: &adminv1.Object_Description{Description: spec}})
}

func formatDescription(m mapping, o *adminv1.Object) {
	m.word("repository", o.GetName())
	m.word("description", o.GetDescription().GetDescription())
	m.word("readme", o.GetDescription().GetReadme())
}
