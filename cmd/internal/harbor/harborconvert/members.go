package harborconvert

import (
	"context"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// roles maps Harbor's roles to those that can pull, push and delete the same. differences come from a comparison of all other
// actions in Harbor's src/common/rbac/project/rbac_role.go with the permissions of Pontoon's admin API.
var roles = map[harbor.Role]struct {
	name        string
	differences []*topic
}{
	harbor.RoleProjectAdmin: {"admin", []*topic{adminGains}},
	harbor.RoleMaintainer:   {"maintainer", []*topic{maintainerGains, memberLosses}},
	harbor.RoleDeveloper:    {"developer", []*topic{developerGains, memberLosses}},
	harbor.RoleGuest:        {"viewer", []*topic{viewerGains, memberLosses}},
	harbor.RoleLimitedGuest: {"viewer", []*topic{viewerGains}},
}

// convertAccounts names the users and groups, and converts the system admins.
func (p *part) convertAccounts(ctx context.Context) error {
	users, err := p.nameUsers(ctx)
	if err != nil {
		return err
	}
	groups, err := p.nameGroups(ctx)
	if err != nil {
		return err
	}
	admins := sortedSet(append(users, groups...))
	p.addRule("harbor-admins", &metav1.Rule{Who: admins, Role: "admin", Repositories: []string{policy.Everything}})
	p.note(systemAdmins, admins...)
	removal := &adminv1.Object_InitialRule{InitialRule: &adminv1.InitialRuleSpec{Removed: true}}
	p.access = append(p.access, &adminv1.Object{Name: policy.InitialName, Spec: removal})
	p.note(initialRule)
	p.note(sameNames)
	p.note(history)
	if mode := p.Settings.AuthMode.Value; mode != harbor.AuthDatabase {
		p.note(identityProvider, mode)
	}
	if p.Settings.AuthMode.Value == harbor.AuthOIDC {
		p.note(oidcNames)
	}
	if p.Settings.OIDCGroupFilter.Value != "" {
		p.note(groupFilter)
	}
	if p.Settings.ProjectCreation.Value == "everyone" {
		p.note(projectCreators)
	}
	return nil
}

func (p *part) addRule(name string, rule *metav1.Rule) {
	p.access = append(p.access, &adminv1.Object{Name: name, Spec: &adminv1.Object_AccessRule{AccessRule: rule}})
}

func (p *part) convertMembers(ctx context.Context) error {
	members, err := p.Members(ctx, p.project)
	if err != nil {
		return err
	}
	spec := &adminv1.ProjectSpec{Public: p.project.Has("public")}
	p.access = append(p.access, &adminv1.Object{Name: p.project.Name, Spec: &adminv1.Object_Project{Project: spec}})
	if spec.GetPublic() {
		p.note(viewerGains)
		p.note(wrongLogins, p.project.Name)
	}
	var objects []*adminv1.Object
	for _, m := range members {
		subject := p.users[m.EntityID]
		if m.Type == "g" {
			subject = p.groups[m.EntityID]
		}
		role, known := roles[m.Role]
		if subject == "" || !known {
			p.note(unknownMember, p.qualify(m.Name))
			continue
		}
		for _, difference := range role.differences {
			p.note(difference)
		}
		member := &adminv1.Object_Member{Member: &adminv1.MemberSpec{Role: role.name}}
		objects = append(objects, &adminv1.Object{Name: p.qualify(subject), Spec: member})
	}
	p.access = append(p.access, p.withinLimit("member", maxMembers, objects)...)
	return nil
}
