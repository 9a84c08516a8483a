package harborconvert

import (
	"context"
	"html"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxAllowlistCopies limits the exemptions that result from copying the system allowlist into projects.
const maxAllowlistCopies = 5000

// privateKeyMarker makes `pontoon apply` reject a file.
const privateKeyMarker = "PRIVATE KEY-----"

// convertQuotas sets source.quotas.
func (p *part) convertQuotas(ctx context.Context) error {
	if !p.Settings.QuotasEnabled.Value {
		return nil
	}
	if p.Settings.DefaultQuota.Value > 0 {
		p.note(defaultQuota)
	}
	quotas, err := p.Quotas(ctx)
	p.quotas = map[int64]int64{}
	for _, q := range quotas {
		if q.Hard.Storage >= 0 {
			p.quotas[q.Project.ID] = max(q.Hard.Storage, 1) // 0 would mean no limit
		}
	}
	return err
}

func usesSystemAllowlist(project harbor.Project) bool {
	const key = "reuse_sys_cve_allowlist"
	return project.Metadata[key] == "" || project.Has(key)
}

// convertSystemAllowlist makes the system allowlist registry-wide, unless that would weaken the policy of a project with its own list.
func (p *part) convertSystemAllowlist(ctx context.Context) (err error) {
	p.allowlist, err = p.SystemAllowlist(ctx)
	var independent []string
	copies := 0
	for _, project := range p.projects {
		switch {
		case !project.Has("prevent_vul"):
		case usesSystemAllowlist(project):
			copies += len(p.allowlist.Items)
		default:
			independent = append(independent, project.Name)
		}
	}
	p.sharesAllowlist = len(independent) == 0 || copies > maxAllowlistCopies
	switch {
	case len(p.allowlist.Items) == 0:
	case p.sharesAllowlist:
		p.note(sharedAllowlist, independent...)
		p.convertAllowlist(p.allowlist)
	default:
		p.note(copiedAllowlist)
	}
	return err
}

func (p *part) convertAllowlist(list harbor.Allowlist) {
	if len(list.Items) == 0 {
		return
	}
	// The first day of a month keeps the files the same between runs.
	until := time.Date(p.now.UTC().Year()+1, p.now.UTC().Month(), 1, 0, 0, 0, 0, time.UTC)
	switch {
	case list.ExpiresAt == nil || *list.ExpiresAt > until.Unix():
		p.note(exemptionsEnd, p.qualify("** until "+until.Format(time.DateOnly)))
	case *list.ExpiresAt <= p.now.Unix():
		p.note(disabled, "expired allowlist of "+p.qualify("**"))
		return
	default:
		until = time.Unix(*list.ExpiresAt, 0)
	}
	var ids []string
	for _, item := range list.Items {
		ids = append(ids, item.ID)
	}
	var objects []*adminv1.Object
	for _, id := range sortedSet(ids) {
		const maxID = 200
		if meta.ExemptionID(id) != id || len(id) > maxID {
			p.note(invalidExemption, p.qualify(id))
			continue
		}
		spec := &adminv1.ExemptionSpec{Id: id, Reason: "From Harbor's CVE allowlist", Until: timestamppb.New(until)}
		objects = append(objects, &adminv1.Object{Name: p.qualify("harbor-" + id), Spec: &adminv1.Object_Exemption{Exemption: spec}})
	}
	p.settings = append(p.settings, p.withinLimit("exemption", maxExemptions, objects)...)
}

// convertProjectSettings converts the settings that need no further request.
func (p *part) convertProjectSettings() {
	name := p.project.Name
	if size := p.quotas[p.project.ID]; size > 0 {
		p.settings = append(p.settings, &adminv1.Object{Name: name, Spec: &adminv1.Object_Quota{Quota: &metav1.Quota{Bytes: size}}})
	}
	if slices.ContainsFunc([]string{"enable_content_trust", "enable_content_trust_cosign"}, p.project.Has) {
		p.note(signatures, name)
	}
	if slices.ContainsFunc([]string{"auto_scan", "auto_sbom_generation"}, p.project.Has) {
		p.note(scanning, name)
	}
	if !usesSystemAllowlist(p.project) {
		p.convertAllowlist(p.project.Allowlist)
	} else if p.project.Has("prevent_vul") && !p.sharesAllowlist {
		p.convertAllowlist(p.allowlist)
	}
	if !p.project.Has("prevent_vul") {
		return
	}
	gate := &metav1.Gate{Repositories: []string{policy.ProjectPattern(name)}, AllowPushes: true, RefusePulls: true, DenyUnscanned: true}
	gate.Severity, _ = meta.ParseSeverity(p.project.Metadata["severity"])
	if gate.GetSeverity() == metav1.Severity_SEVERITY_UNSPECIFIED {
		gate.Severity = metav1.Severity_SEVERITY_NEGLIGIBLE
		p.note(unknownSeverity, name)
	}
	p.note(needsScanner, name)
	p.note(pushersPull, name)
	spec := &adminv1.Object_VulnerabilityRule{VulnerabilityRule: gate}
	p.settings = append(p.settings, &adminv1.Object{Name: p.qualify("harbor"), Spec: spec})
}

// convertDescriptions makes a short line the description, and any other text the README.
func (p *part) convertDescriptions(repositories []harbor.Repository) {
	for _, r := range repositories {
		text := strings.TrimSpace(html.UnescapeString(r.Description)) // Harbor stores it escaped
		spec := &adminv1.DescriptionSpec{}
		switch {
		case text == "":
			continue
		case len(text) > meta.MaxReadmeBytes, strings.Contains(text, privateKeyMarker), meta.ParseRepository(r.Name) != nil:
			p.note(invalidDescription, r.Name)
			continue
		case utf8.RuneCountInString(text) > meta.MaxDescriptionCharacters, strings.ContainsFunc(text, unicode.IsControl):
			spec.Readme = text
		default:
			spec.Description = text
		}
		p.settings = append(p.settings, &adminv1.Object{Name: r.Name, Spec: &adminv1.Object_Description{Description: spec}})
	}
}

func (p *part) noteLabels(ctx context.Context) error {
	all, err := p.Labels(ctx, p.project)
	for _, label := range all {
		p.note(labels, p.qualify(label.Name))
	}
	return err
}

func (p *part) notePreheating(ctx context.Context) error {
	all, err := p.PreheatProviders(ctx)
	for _, provider := range all {
		p.note(preheating, provider.Name)
	}
	return err
}
