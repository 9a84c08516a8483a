package cli

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxHtpasswdBytes is the size of the largest htpasswd file that a node accepts.
const maxHtpasswdBytes = 4 << 20

func newUserImport(a *app) *cobra.Command {
	req := &adminv1.ImportUsersRequest{}
	cmd := &cobra.Command{
		Use: "import [FILE]", Short: "Import the users of an htpasswd file as local users",
		Long: "Import the users of an htpasswd file as local users. FILE defaults to the node's auth.htpasswd.path, and - reads\n" +
			"standard input. The users keep their passwords, roles and personal access tokens. Afterwards, all nodes ignore the\n" +
			"htpasswd lines of these names.\n\n" +
			"The command changes no existing local user, so you can repeat it. If some lines are unusable, it imports the others,\n" +
			"lists the problems, and exits with code 1.",
		Example: "  pontoon user import --dry-run\n  pontoon user import /etc/pontoon/htpasswd",
		Args:    maxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) > 0 {
				req.Htpasswd, err = yamlfile.Read(args[0], a.in, maxHtpasswdBytes)
			}
			if err != nil {
				return err
			}
			res, err := call(cmd.Context(), a, userService.withTimeout(bulkTimeout), userClient.ImportUsers, req)
			if err != nil {
				return err
			}
			err = a.show(res, func(w io.Writer) {
				verb.Warn(a.err, res.GetWarnings())
				for _, problem := range res.GetProblems() {
					verb.Say(a.err, "skipped %s", problem)
				}
				action := "imported"
				if req.GetDryRun() {
					action = "would import"
				}
				verb.Say(w, "%s %s, %d unchanged", action, verb.Count(res.GetImported(), "user"), res.GetUnchanged())
			})
			if err == nil && len(res.GetProblems()) > 0 {
				err = errors.New("some lines are unusable: correct them and import again, or run `pontoon user create NAME`")
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "check the file, without importing anything")
	return cmd
}
