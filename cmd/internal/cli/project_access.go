package cli

import (
	"context"
	"io"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

var projectAccessService = newService(adminv1connect.NewProjectAccessServiceClient)

// writeOwnAccess adds the caller's roles and the project's admins to the output of writeProject.
func (a *app) writeOwnAccess(ctx context.Context, w io.Writer, project string) {
	req := &adminv1.GetOwnAccessRequest{Project: project}
	res, err := call(ctx, a, projectAccessService, adminv1connect.ProjectAccessServiceClient.GetOwnAccess, req)
	if err != nil { // a node of an earlier release lacks the call
		return
	}
	var roles []string
	for _, rule := range res.GetRoles() {
		roles = append(roles, rule.GetRole())
	}
	slices.Sort(roles)
	verb.Say(w, "your role:    %s", verb.Cell(slices.Compact(roles)...))
	if res.GetMember() {
		verb.Say(w, "admins:       %s", verb.Cell(res.GetAdmins()...))
	}
}
