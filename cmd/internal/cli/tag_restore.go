package cli

import "github.com/spf13/cobra"

// newTagRestore returns `tag restore`, which restorer implements.
func newTagRestore(a *app) *cobra.Command {
	r := &restorer{app: a}
	cmd := r.newCommand(formTag, "Restore a tag to its previous image or an earlier one",
		"  pontoon tag restore team/app:v1\n  pontoon tag restore team/app:latest --to 2h --overwrite")
	cmd.Flags().Var(restorePoint{&r.req}, "to", restoreToUsage)
	cmd.Flags().StringVar(&r.req.Digest, "digest", "", "restore the tag to the image with this digest")
	cmd.PreRunE = nonEmptyFlags("digest")
	return cmd
}
