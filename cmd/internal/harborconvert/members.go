package harborconvert

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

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
	users, err := p.Users(ctx)
	if err != nil {
		return err
	}
	groups, err := p.Groups(ctx)
	if err != nil {
		return err
	}
	admins := sortedSet(append(p.nameUsers(users), p.nameGroups(groups)...))
	p.addRule("harbor-admins", &metav1.Rule{Who: admins, Role: "admin", Repositories: []string{policy.Everything}})
	p.note(systemAdmins, admins...)
	removal := &adminv1.Object_InitialRule{InitialRule: &adminv1.InitialRuleSpec{Removed: true}}
	p.access = append(p.access, &adminv1.Object{Name: policy.InitialName, Spec: removal})
	p.note(initialRule)
	p.note(sameNames)
	p.note(history)
	if mode := p.Settings.AuthMode.Value; mode != "db_auth" {
		p.note(identityProvider, mode)
	}
	if p.Settings.AuthMode.Value == "oidc_auth" {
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

// nameUsers sets source.users, and returns the system admins.
func (p *part) nameUsers(users []harbor.User) (admins []string) {
	p.users = map[int64]string{}
	for _, u := range users {
		p.users[u.ID] = u.Subject
	}
	p.dropAmbiguous(p.users)
	for _, u := range users {
		if u.Subject != policy.KindUser+u.Name {
			p.note(renamed, fmt.Sprintf("user %s is %s", u.Name, u.Subject))
		}
		if u.Admin && p.users[u.ID] != "" {
			admins = append(admins, u.Subject)
		}
	}
	return admins
}

// nameGroups sets source.groups, and returns the group of system admins, if there is one.
func (p *part) nameGroups(groups []harbor.Group) (admins []string) {
	var admin harbor.Group
	switch p.Settings.AuthMode.Value {
	case "ldap_auth":
		admin.DN = p.Settings.LDAPAdminGroupDN.Value
	case "oidc_auth":
		admin.Name = p.Settings.OIDCAdminGroup.Value
	}
	i := slices.IndexFunc(groups, func(g harbor.Group) bool {
		return strings.EqualFold(g.DN, admin.DN) && (g.DN != "" || g.Name == admin.Name)
	})
	if i >= 0 {
		admin = groups[i]
	} else if admin != (harbor.Group{}) {
		groups = append(groups, admin)
	}
	p.groups = map[int64]string{}
	for _, g := range groups {
		p.groups[g.ID] = harbor.GroupSubject(g)
		if g.DN != "" {
			p.note(ldapGroups, g.DN+" is "+p.groups[g.ID])
		} else if p.groups[g.ID] != policy.KindGroup+g.Name {
			p.note(renamed, fmt.Sprintf("group %s is %s", g.Name, p.groups[g.ID]))
		}
	}
	p.dropAmbiguous(p.groups)
	if subject := p.groups[admin.ID]; subject != "" {
		return []string{subject}
	}
	return nil
}

// dropAmbiguous removes the accounts that share a subject, because each would get the roles of the others.
func (p *part) dropAmbiguous(subjects map[int64]string) {
	uses := map[string]int{}
	for _, subject := range subjects {
		uses[subject]++
		if uses[subject] == 2 {
			p.note(ambiguousName, subject)
		}
	}
	maps.DeleteFunc(subjects, func(_ int64, subject string) bool { return uses[subject] > 1 })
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
