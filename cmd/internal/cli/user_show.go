package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newUserShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a user's roles, groups, tokens, sessions, robots, replication rules and webhooks",
		Example: "  pontoon user show ann",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.DescribeUserRequest{Name: args[0]}
			res, err := call(cmd.Context(), a, offboardingService, offboardingClient.DescribeUser, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				a.writeUser(w, res.GetUser())
				a.writeUserAccess(w, res)
			})
		},
	}
}

func (a *app) writeUser(w io.Writer, u *adminv1.User) {
	line := func(label, value string) { verb.Say(w, "%-15s%s", label, orDash(value)) }
	line("user", u.GetName())
	line("login", describeLogin(u))
	if u.GetAbsent() || u.GetRenamedTo() != "" {
		line("", "to give the name to another person, run `pontoon user delete NAME --remove-roles`")
	}
	if local := u.GetLocal(); local != nil {
		factor := local.GetSecondFactor()
		if local.GetRecoveryCodes() > 0 {
			factor += fmt.Sprintf(", %s left", verb.Count(local.GetRecoveryCodes(), "recovery code"))
		}
		line("full name", local.GetFullName())
		line("email", local.GetEmail())
		line("created", a.formatTime(local.GetCreated())+" by "+orDash(local.GetCreatedBy()))
		line("password set", a.formatTimeOrNever(local.GetPasswordChanged()))
		if local.GetLinkExpires() != nil {
			line("link expires", a.formatTime(local.GetLinkExpires()))
		}
		line("second factor", factor)
	}
	line("last used", a.formatTimeOrNever(u.GetLastUsed()))
	line("groups", verb.Cell(u.GetGroups()...))
}

func (a *app) writeUserAccess(w io.Writer, res *adminv1.DescribeUserResponse) {
	var roles, tokens, sessions [][]string
	for _, r := range res.GetRoles() {
		scope := verb.Cell(r.GetRepositories()...)
		if len(r.GetTags()) > 0 {
			scope += " (tags " + verb.Cell(r.GetTags()...) + ")"
		}
		roles = append(roles, []string{orDash(r.GetProject()), r.GetRole(), scope, verb.Cell(r.GetThrough()...), r.GetRule()})
	}
	for _, s := range res.GetTokens() {
		tokens = append(tokens, append(a.secretCells(s), orDash(s.GetDescription())))
	}
	for _, s := range res.GetSessions() {
		sessions = append(sessions, []string{s.GetId(), s.GetMethod(), a.formatTime(s.GetCreated()), a.formatTime(s.GetExpires())})
	}
	section := func(none, header string, rows [][]string) {
		verb.Say(w, "")
		if len(rows) == 0 {
			verb.Say(w, "no %s", none)
			return
		}
		a.writeTable(w, header, rows)
	}
	section("roles", "PROJECT\tROLE\tREPOSITORIES\tTHROUGH\tRULE", roles)
	section("tokens", "TOKEN "+secretHeader+"\tDESCRIPTION", tokens)
	section("sessions", "SESSION\tLOGIN\tCREATED\tEXPIRES", sessions)
	section("robots, replication rules or webhooks", dependentHeader+"STATE", dependentRows(res.GetDependents(), dependentState))
}

// dependentHeader lacks the name of the last column.
const dependentHeader = "OBJECT\tNAME\tDETAIL\tOWNER\t"

var dependentKinds = map[string]string{
	"mirror": "replication rule", "secret": "robot secret", "trust": "robot trust", "link": "password link", "user": "local user",
}

func dependentRows(all []*adminv1.Dependent, state func(*adminv1.Dependent) string) (rows [][]string) {
	for _, d := range all {
		rows = append(rows, []string{cmp.Or(dependentKinds[d.GetKind()], d.GetKind()), d.GetName(), d.GetDetail(), d.GetOwner(), state(d)})
	}
	return rows
}

func dependentState(d *adminv1.Dependent) string {
	return strings.TrimSuffix(d.GetState()+": "+d.GetReason(), ": ")
}
