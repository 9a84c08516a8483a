package cli

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

func newClusterSecret(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "secret [FILE]", Short: "Generate a cluster secret",
		Long: "Generate a cluster secret and write it to a new file (mode 0600) or to standard output. Nodes use the secret to\n" +
			"authenticate each other. Generate it once, copy it to every node, and set cluster.secretfile.\n\n" +
			"To rotate the secret while the nodes run, complete each step on all nodes before you start the next:\n" +
			"  1. Add the new secret as the second line of the file.\n" +
			"  2. Move it to the first line.\n" +
			"  3. Remove the old secret.\n" +
			"`pontoon cluster trust` shows when the next step is safe.",
		Example: "  pontoon cluster secret /etc/pontoon/secret",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.showSecret(cluster.GenerateSecret())
			}
			err := config.WriteSecret(args[0])
			if errors.Is(err, fs.ErrExist) {
				err := fmt.Errorf("%s already exists and was not changed: delete it first if no node uses it", args[0])
				return &exitError{exitConflict, err}
			}
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.showJSON(map[string]string{"file": args[0]})
			}
			_, err = fmt.Fprintf(a.out, "wrote %s; copy it to every node and set cluster.secretfile: %s\n", args[0], args[0])
			return err
		},
	}
}

func (a *app) showSecret(secret string) error {
	if a.wantsJSON() {
		return a.showJSON(map[string]string{"secret": secret})
	}
	_, err := fmt.Fprintln(a.out, secret)
	return err
}
