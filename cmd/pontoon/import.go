package main

import (
	"slices"

	"github.com/spf13/cobra"
)

// newImport holds the verbs that bring images here from elsewhere.
func newImport(a *app) *cobra.Command {
	return group("import", "Bring images here from another registry, its storage, or a file", slices.Concat(
		[]*cobra.Command{},
		storeVerbs(a),
	)...)
}
