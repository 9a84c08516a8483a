package admin

import (
	"context"
	"fmt"
	"slices"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxImportBytes fits an htpasswd file of 4 MiB in JSON's base64 encoding.
	maxImportBytes = 6 << 20
	usersPerImport = 1000
)

func (s userService) ImportUsers(ctx context.Context, req *adminv1.ImportUsersRequest) (*adminv1.ImportUsersResponse, error) {
	if err := s.view(ctx, func(callerView) error { return nil }); err != nil {
		return nil, err
	}
	users, problems, err := s.local.ReadHtpasswd(ctx, req.GetHtpasswd())
	if err != nil {
		return nil, err
	}
	if len(users)+len(problems) == 0 {
		return nil, invalidField(metav1.Noun_NOUN_SECRET, "htpasswd", "the file has no users")
	}
	out := &adminv1.ImportUsersResponse{Problems: problems}
	err = s.view(ctx, func(v callerView) error {
		users = v.selectNewUsers(users, out)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if req.GetDryRun() {
		out.Imported = int32(len(users))
		return out, nil
	}
	for batch := range slices.Chunk(users, usersPerImport) {
		c := &metav1.Command{Kind: &metav1.Command_ImportUsers{ImportUsers: &metav1.ImportUsers{Users: batch}}}
		res, err := propose(ctx, s.ledger, c)
		if err != nil {
			return nil, fmt.Errorf("%d of %d users were imported, and the import can be repeated: %w", out.GetImported(), len(users), err)
		}
		out.Imported += int32(res.GetCount().GetRows())
	}
	out.Unchanged += int32(len(users)) - out.GetImported() // created by another call in the meantime
	return out, nil
}

// selectNewUsers returns the users that an import would create, and reports the others in out. The caller comes last,
// because the import ends the htpasswd login that later batches would need.
func (v callerView) selectNewUsers(users []*metav1.ImportedUser, out *adminv1.ImportUsersResponse) (selected []*metav1.ImportedUser) {
	var deleted []string
	var caller []*metav1.ImportedUser
	for _, u := range users {
		subject := u.GetSubject()
		account := v.Access().Account(subject)
		switch {
		case v.Access().User(subject) != nil:
			out.Unchanged++
		case v.Access().IgnoresHtpasswd(subject):
			out.Unchanged++
			deleted = append(deleted, subject)
		case account != nil:
			out.Problems = append(out.Problems, fmt.Sprintf("%s: the name belongs to a user of %s", subject, account.GetSource()))
		case v.Access().RejectsNewLines(subject) && v.Access().UnsetLine(subject) == "": // ReadHtpasswd has compared an unset line
			out.Problems = append(out.Problems, subject+": is reserved for a removed or renamed user: first confirm or delete that user")
		case subject == v.id.Subject:
			caller = append(caller, u)
		default:
			selected = append(selected, u)
		}
	}
	if len(deleted) > 0 {
		out.Warnings = append(out.Warnings, "deleted users are not imported again (use `pontoon user create NAME`): "+joinFirst(deleted))
	}
	return append(selected, caller...)
}
