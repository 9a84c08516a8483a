package cli

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type identityClient = adminv1connect.IdentityServiceClient

var identityService = newService(adminv1connect.NewIdentityServiceClient)

func newUserConfirm(a *app) *cobra.Command {
	req := &adminv1.ConfirmUsersRequest{}
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "confirm [NAME...]", Short: "Confirm that users with new IDs in LDAP or OIDC are the same people",
		Long: "Confirm that users with new IDs in LDAP or OIDC are the same people, for example after the directory was rebuilt.\n" +
			"They keep their roles, tokens, replication rules and webhooks. An LDAP user is looked up now. For an OIDC user, the next\n" +
			"login with the name within seven days is accepted. After the removal of an htpasswd line, a new line gets the roles.\n\n" +
			"If the name now belongs to another person, run `pontoon user delete NAME --remove-roles` instead.\n" +
			"With --all-from, the command asks first. With names, it exits with code 1 if it skips one.",
		Example: "  pontoon user confirm ann\n  pontoon user confirm --all-from ldap",
		RunE: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 0) == (req.GetAllFrom() == "") {
				return usageErrorf(cmd, "expected either names or --all-from")
			}
			req.Names = args
			return userChange[*adminv1.ConfirmUsersResponse]{
				would: "would confirm", done: "confirmed", ask: len(args) == 0, named: len(args) > 0,
				send: func(dryRun bool) (*adminv1.ConfirmUsersResponse, error) {
					req.DryRun = dryRun
					return call(cmd.Context(), a, identityService.withTimeout(bulkTimeout), identityClient.ConfirmUsers, req)
				},
			}.run(a, cmd, consent)
		},
	}
	cmd.Flags().StringVar(&req.AllFrom, "all-from", "", "confirm all users of this `source`: ldap or the name of an OIDC provider")
	consent.Flags(cmd)
	return cmd
}

// userOutcomes is a response with a result for each user.
type userOutcomes interface {
	proto.Message
	GetUsers() []*adminv1.UserOutcome
}

// userChange is a change of one or many users.
type userChange[T userOutcomes] struct {
	// would and done start the summaries of the preview and of the result.
	would, done string
	// ask requires a confirmation. named makes a skipped user an error.
	ask, named bool
	send       func(dryRun bool) (T, error)
	// more prints the rest of a response. It may be nil.
	more func(io.Writer, T)
}

func (c userChange[T]) run(a *app, cmd *cobra.Command, consent verb.Consent) error {
	if c.ask && !consent.Dry && !consent.Yes {
		preview, err := c.send(true)
		if err != nil {
			return err
		}
		if err := a.confirm(cmd, render(func(w io.Writer) { c.write(a, w, c.would, preview) })); err != nil {
			return err
		}
	}
	res, err := c.send(consent.Dry)
	if err != nil {
		return err
	}
	action := c.done
	if consent.Dry {
		action = c.would
	}
	err = a.show(res, func(w io.Writer) { c.write(a, w, action, res) })
	isSkipped := func(u *adminv1.UserOutcome) bool { return u.GetOutcome() == "skipped" }
	if err == nil && c.named && slices.ContainsFunc(res.GetUsers(), isSkipped) {
		return errors.New("some users were skipped: see the reasons in the list")
	}
	return err
}

// write lists the users who are changed or skipped, and counts all of them.
func (c userChange[T]) write(a *app, w io.Writer, action string, res T) {
	var rows [][]string
	counts := map[string]int{}
	for _, u := range res.GetUsers() {
		counts[u.GetOutcome()]++
		if u.GetOutcome() != "unchanged" {
			names := slices.Compact([]string{u.GetName(), cmp.Or(u.GetNewName(), u.GetName())})
			rows = append(rows, []string{strings.Join(names, " -> "), u.GetOutcome(), u.GetDetail()})
		}
	}
	if len(rows) > 0 {
		a.writeTable(w, "USER\tRESULT\tDETAIL", rows)
	}
	verb.Say(w, "%s %s, %d unchanged, %d skipped", action, verb.Count(counts["changed"], "user"), counts["unchanged"], counts["skipped"])
	if c.more != nil {
		c.more(w, res)
	}
}
