package console

import adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"

// memberNameField is the name of a new member. Its suggestions are for the URL parameters kind and name, which the script sets.
func (c *Console) memberNameField(v *visit, at place) formField {
	f := formField{Name: "name", Key: "member.name", Required: true, Completes: true}
	if v.query("name") != "" {
		req := &adminv1.SuggestMembersRequest{Project: at.Name(), Kind: v.query("kind"), Prefix: v.query("name")}
		res, _ := invoke(v, c.api.ProjectAccess.SuggestMembers, req) // the form works without suggestions
		f.Choices = res.GetNames()
	}
	return f
}
