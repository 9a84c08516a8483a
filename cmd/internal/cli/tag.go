package cli

import "github.com/spf13/cobra"

func newTag(a *app) *cobra.Command {
	return group("tag", "List, delete and restore tags", newTagList(a), newTagDelete(a), newTagHistory(a), newTagRestore(a))
}
