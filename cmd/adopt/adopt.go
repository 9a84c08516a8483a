// Package adopt has the verb `pontoon import adopt`. It ends with an error if a tag or a repository could not be adopted. It
// judges nothing: the node does.
package adopt

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Program is what the verb shares with all others. All fields are required.
type Program struct {
	verb.Frame
	Dial func(context.Context) (adminv1connect.AdoptServiceClient, error)
}

// tellEvery is how often a long pass says how far it is.
const tellEvery = 5 * time.Second

// Verb builds it.
func Verb(p Program) *cobra.Command {
	req := &adminv1.AdoptRequest{}
	cmd := &cobra.Command{
		Use: "in-place STORE", Aliases: []string{"adopt"}, Short: "Take over the images in distribution's bucket or directory, without copying layers",
		Long: "Take over the images in distribution's own bucket or directory, which is named under the setting stores. No layer is\n" +
			"copied, and nothing is written there. Run it while the old registry serves, and once more while that is read-only: a\n" +
			"further pass writes only what has changed, and undoes no push to this registry. Repeat a pass that was cut.",
		Example: "  pontoon import in-place old --dry-run\n  pontoon import in-place old\n  pontoon import in-place old --harbor harbor",
		Args:    p.Exactly(1), PreRunE: p.Filled("repositories", "harbor"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Store = args[0]
			return p.adopt(cmd, req)
		},
	}
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show what would change, and change nothing")
	cmd.Flags().StringVar(&req.Repositories, "repositories", "", "only those of this `pattern`, such as 'team/**'")
	cmd.Flags().StringVar(&req.Harbor, "harbor", "", "the store is Harbor's: take artifacts and tags from the API of this `remote`")
	cmd.Flags().BoolVar(&req.WithoutTags, "without-tags", false, "go on although the store has no tag at all")
	cmd.Flags().BoolVar(&req.Again, "reimport-deleted", false, "bring back what was adopted before and has been deleted here")
	verb.FlagAlias(cmd, "again", "reimport-deleted")
	return cmd
}

func (p Program) adopt(cmd *cobra.Command, req *adminv1.AdoptRequest) error {
	client, err := p.Dial(cmd.Context())
	if err != nil {
		return err
	}
	all, begun := &adminv1.AdoptResponse{}, time.Now()
	told := begun
	err = verb.Receive(cmd.Context(), client.Adopt, req, func(m *adminv1.AdoptResponse) error {
		all.Counts, all.Notes, all.Warnings = m.GetCounts(), append(all.Notes, m.GetNotes()...), append(all.Warnings, m.GetWarnings()...)
		if n := m.GetCounts(); time.Since(told) >= tellEvery {
			told = time.Now()
			verb.Say(cmd.ErrOrStderr(), "so far: %s listed, %s, %s, %s", verb.Count(n.GetKeys(), "key"), repositories(n.GetRepositories()),
				verb.Count(n.GetManifests(), "manifest"), verb.Count(n.GetNewTags()+n.GetMovedTags(), "tag"))
		}
		return nil
	})
	n := all.GetCounts()
	switch {
	case err != nil && n.GetKeys() > 0 && !req.GetDryRun():
		return fmt.Errorf("%w; what was adopted stays, and the same command goes on, on any node", err)
	case err != nil:
		return err
	}
	if err := p.Show(all, func(w io.Writer) { describe(w, req, all, time.Since(begun)) }); err != nil {
		return err
	}
	if n.GetFailedTags()+n.GetFailedRepositories() > 0 {
		return fmt.Errorf("%s and %s cannot be adopted; the notes say why", verb.Count(n.GetFailedTags(), "tag"), repositories(n.GetFailedRepositories()))
	}
	return nil
}

func describe(w io.Writer, req *adminv1.AdoptRequest, res *adminv1.AdoptResponse, took time.Duration) {
	for _, note := range res.GetNotes() {
		name := note.GetRepository()
		if reference := note.GetReference(); strings.Contains(reference, ":") {
			name += "@" + reference
		} else if reference != "" {
			name += ":" + reference
		}
		verb.Say(w, "%-8s %s: %s", note.GetKind(), name, note.GetReason())
	}
	n, did := res.GetCounts(), "adopted"
	if req.GetDryRun() {
		did = "would adopt"
	}
	verb.Say(w, "listed %s of %s in %v", verb.Count(n.GetKeys(), "key"), repositories(n.GetRepositories()), took.Round(100*time.Millisecond))
	verb.Say(w, "%s %s, %s of %s, and %s of tags", did, verb.Count(n.GetManifests(), "manifest"), verb.Count(n.GetBlobs(), "blob"),
		units.Bytes(n.GetBytes()), verb.Count(n.GetFormerValues(), "former value"))
	verb.Say(w, "tags: %d new, %d moved, %d deleted, %d unchanged, %d kept as they were written here",
		n.GetNewTags(), n.GetMovedTags(), n.GetDeletedTags(), n.GetUnchangedTags(), n.GetKeptTags())
	if n.GetRegainedBlobs() > 0 {
		verb.Say(w, "back in the store: %s", verb.Count(n.GetRegainedBlobs(), "lost blob"))
	}
	if n.GetFailedTags()+n.GetFailedManifests()+n.GetFailedRepositories() > 0 {
		verb.Say(w, "passed over: %s, %s, %s", verb.Count(n.GetFailedTags(), "tag"), verb.Count(n.GetFailedManifests(), "manifest"),
			repositories(n.GetFailedRepositories()))
	}
	verb.Warn(w, res.GetWarnings())
}

func repositories(n int64) string {
	if n == 1 {
		return "1 repository"
	}
	return fmt.Sprintf("%d repositories", n)
}
