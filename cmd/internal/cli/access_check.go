package cli

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newAccessCheck(a *app) *cobra.Command {
	req := &adminv1.CheckAccessRequest{}
	cmd := &cobra.Command{
		Use: "check VERB REPOSITORY[:TAG]", Short: "Check whether a subject has a permission, and show the deciding rule",
		Long: "Check whether a subject has a permission, and show the deciding rule. Exit codes: 0 allowed, 1 denied.\n\n" +
			"VERB is list, pull, push, move, delete, pin, review or administer. push checks a push of new content, which is a move if\n" +
			"the tag already exists. move always checks as if the tag existed.",
		Example: "  pontoon access check --as robot:payments-ci push payments/api:v2\n" +
			"  pontoon access check --as anonymous pull base/debian",
		Args: exactArgs(2), PreRunE: nonEmptyFlags("as", "from"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			req.Verb = args[0]
			if req.Repository, req.Tag, err = parseAccessTarget(cmd, args[1]); err != nil {
				return err
			}
			res, err := call(cmd.Context(), a, accessService, accessClient.CheckAccess, req)
			if err != nil {
				return err
			}
			result, exit := "no", error(&exitError{code: exitFailure})
			if res.GetAllowed() {
				result, exit = "yes", nil
			}
			return cmp.Or(a.show(res, func(w io.Writer) {
				verb.Say(w, "%s: %s", result, res.GetReason())
				for _, g := range res.GetGroups() {
					verb.Say(w, "%s", a.formatGroupOrigin(g, res.GetRule()))
				}
				verb.Warn(w, res.GetWarnings())
			}), exit)
		},
	}
	cmd.Flags().StringVar(&req.Subject, "as", "",
		"the subject: user:NAME, robot:NAME, group:NAME, everybody or anonymous (default with --registry: you)")
	cmd.Flags().StringVar(&req.From, "from", "", "the client IP address of the robot account (default: one of its allowed addresses)")
	return cmd
}

func (a *app) formatGroupOrigin(g *adminv1.GroupOrigin, rule string) string {
	text := "in group " + g.GetGroup() + " through the groups section of the access rules"
	if g.GetSource() != "" {
		text = fmt.Sprintf("in group %s through %s (last change: %s)", g.GetGroup(), g.GetSource(), a.formatTime(g.GetChanged()))
	}
	if g.GetDecides() {
		text += ", which rule " + rule + " names"
	}
	return text
}
