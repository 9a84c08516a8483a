package harborconvert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// nameUsers sets source.users, and returns the system admins.
func (p *part) nameUsers(ctx context.Context) (admins []string, _ error) {
	users, err := p.Users(ctx)
	if err != nil {
		return nil, err
	}
	p.users = map[int64]string{}
	var mu sync.Mutex // guards p
	err = harbor.ForEach(ctx, p.Client, users, func(ctx context.Context, u harbor.User) error {
		subject, remark, err := p.userSubject(ctx, u)
		mu.Lock()
		defer mu.Unlock()
		p.addSubject(p.users, u.ID, subject, remark)
		return err
	})
	p.dropAmbiguous(p.users)
	for _, u := range users {
		subject := p.users[u.ID]
		if subject != "" && subject != policy.KindUser+u.Name {
			p.note(renamed, fmt.Sprintf("user %s is %s", u.Name, subject))
		}
		if subject != "" && u.Admin {
			admins = append(admins, subject)
		}
	}
	return admins, err
}

// userSubject returns a user's subject, or "" if the user must get no roles. The note may be empty.
func (s *source) userSubject(ctx context.Context, u harbor.User) (string, note, error) {
	if !s.IsExternal(u) {
		return u.Subject, note{}, nil
	}
	found, err := s.ResolveUser(ctx, s.resolver, u)
	switch {
	case errors.Is(err, harbor.ErrUnresolved):
		return u.Subject, note{unresolvedUsers, []string{u.Name + " " + err.Error()}}, nil
	case err != nil:
		return "", note{}, fmt.Errorf("look up the user %s: %w", u.Name, err)
	case found.GetName() == "":
		return "", note{notInDirectory, []string{"user " + u.Name}}, nil
	case found.GetNameTaken():
		return "", note{takenName, []string{u.Name + " would be " + policy.KindUser + found.GetName()}}, nil
	case found.GetName() == strings.TrimPrefix(u.Subject, policy.KindUser): // a name must not be mapped twice
		return u.Subject, note{}, nil
	}
	return harbor.UserSubject(found.GetName()), note{}, nil
}

// nameGroups sets source.groups, and returns the group of system admins, if there is one.
func (p *part) nameGroups(ctx context.Context) (admins []string, _ error) {
	groups, err := p.Groups(ctx)
	if err != nil {
		return nil, err
	}
	var admin harbor.Group
	switch p.Settings.AuthMode.Value {
	case harbor.AuthLDAP:
		admin.DN = strings.TrimSpace(p.Settings.LDAPAdminGroupDN.Value)
	case harbor.AuthOIDC:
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
	uses := map[string]int{}
	for _, g := range groups {
		uses[strings.ToLower(g.LikelyName())]++
	}
	var mu sync.Mutex // guards p
	err = harbor.ForEach(ctx, p.Client, groups, func(ctx context.Context, g harbor.Group) error {
		subject, remark, err := p.groupSubject(ctx, g, uses)
		mu.Lock()
		defer mu.Unlock()
		p.addSubject(p.groups, g.ID, subject, remark)
		return err
	})
	if subject := p.groups[admin.ID]; subject != "" {
		admins = []string{subject}
	}
	return admins, err
}

// groupSubject returns a group's principal, or "" if the group must get no roles. The note may be empty. uses counts the groups
// by their likely names, in lower case because Harbor does not store the spelling of a DN.
func (s *source) groupSubject(ctx context.Context, g harbor.Group, uses map[string]int) (string, note, error) {
	key := cmp.Or(g.DN, g.Name)
	found, err := s.ResolveGroup(ctx, s.resolver, g)
	switch unresolved := errors.Is(err, harbor.ErrUnresolved); {
	case unresolved && g.DN == "": // Harbor stores the provider's own name
		return harbor.GroupSubject(g.Name), note{unresolvedUsers, []string{"group " + key + " " + err.Error()}}, nil
	case unresolved && uses[strings.ToLower(g.LikelyName())] > 1:
		return "", note{ambiguousGuess, []string{key + " " + err.Error()}}, nil
	case unresolved:
		subject := harbor.GroupSubject(g.LikelyName())
		return subject, note{unresolvedGroups, []string{key + " (" + subject + ") " + err.Error()}}, nil
	case err != nil:
		return "", note{}, fmt.Errorf("look up the group %s: %w", key, err)
	case found.GetName() == "":
		return "", note{notInDirectory, []string{"group " + key}}, nil
	case len(found.GetOtherDns()) > 0:
		return "", note{ambiguousName, []string{key + " has the same name as " + strings.Join(found.GetOtherDns(), "; ")}}, nil
	}
	subject := harbor.GroupSubject(found.GetName())
	switch {
	case len(found.GetNestedDns()) > 0:
		return subject, note{nestedGroups, []string{key + " (" + subject + ") contains " + strings.Join(found.GetNestedDns(), "; ")}}, nil
	case g.DN != "":
		return subject, note{ldapGroups, []string{key + " is " + subject}}, nil
	case subject != policy.KindGroup+key:
		return subject, note{renamed, []string{"group " + key + " is " + subject}}, nil
	}
	return subject, note{}, nil
}

func (p *part) addSubject(subjects map[int64]string, id int64, subject string, remark note) {
	if subject != "" {
		subjects[id] = subject
	}
	if remark.topic != nil {
		p.notes = append(p.notes, remark)
	}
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
