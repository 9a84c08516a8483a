package cli

import (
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

type adoptClient = adminv1connect.AdoptServiceClient

var adoptService = newService(adminv1connect.NewAdoptServiceClient)

// importProgressInterval is the time between progress lines of an in-place import.
const importProgressInterval = 5 * time.Second

func newImportInPlace(a *app) *cobra.Command {
	req := &adminv1.AdoptRequest{}
	cmd := &cobra.Command{
		Use:     "in-place STORE",
		Aliases: []string{"adopt"},
		Short:   "Import images from distribution's bucket or directory without copying layers",
		Long: "Import images from a distribution bucket or directory that is configured in the stores setting. No layers are copied,\n" +
			"and nothing is written to that store. " +
			"Run the import while the old registry is in use, and again after you make it read-only.\n\n" +
			"A later run imports only the changes, and never undoes a push to this registry. If a run is interrupted, run it again.",
		Example: "  pontoon import in-place old --dry-run\n  pontoon import in-place old\n  pontoon import in-place old --harbor harbor",
		Args:    exactArgs(1),
		PreRunE: nonEmptyFlags("repositories", "harbor"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Store = args[0]
			return a.importInPlace(cmd, req)
		},
	}
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show what would change without changing anything")
	cmd.Flags().StringVar(&req.Repositories, "repositories", "", "import only repositories that match this `pattern`, such as 'team/**'")
	cmd.Flags().StringVar(&req.Harbor, "harbor", "", "for a Harbor store: read artifacts and tags from the Harbor API of this `remote`")
	cmd.Flags().BoolVar(&req.WithoutTags, "without-tags", false, "continue even if the store contains no tags")
	cmd.Flags().BoolVar(&req.Again, "reimport-deleted", false,
		"also import content that was imported earlier and then deleted from this registry")
	cmd.Flags().BoolVar(&req.DeleteTags, "delete-tags", false,
		"delete the tags that the old registry has deleted, even if clients may already pull them here")
	flagAlias(cmd, "again", "reimport-deleted")
	return cmd
}

func (a *app) importInPlace(cmd *cobra.Command, req *adminv1.AdoptRequest) error {
	all, start := &adminv1.AdoptResponse{}, time.Now()
	lastProgress := start
	err := stream(cmd.Context(), a, adoptService, adoptClient.Adopt, req, func(m *adminv1.AdoptResponse) error {
		all.Counts, all.Notes, all.Warnings = m.GetCounts(), append(all.Notes, m.GetNotes()...), append(all.Warnings, m.GetWarnings()...)
		if n := m.GetCounts(); time.Since(lastProgress) >= importProgressInterval {
			lastProgress = time.Now()
			verb.Say(cmd.ErrOrStderr(), "so far: %s listed, %s, %s, %s",
				verb.Count(n.GetKeys(), "key"), countRepositories(n.GetRepositories()),
				verb.Count(n.GetManifests(), "manifest"), verb.Count(n.GetNewTags()+n.GetMovedTags(), "tag"))
		}
		return nil
	})
	n := all.GetCounts()
	switch {
	case err != nil && n.GetKeys() > 0 && !req.GetDryRun():
		writeImportNotes(cmd.ErrOrStderr(), all.GetNotes()) // The next pass does not list the deleted tags again.
		return fmt.Errorf("%w; the content imported so far is kept, and `pontoon trash list` shows deleted tags. "+
			"To continue, run the same command again on any node", err)
	case err != nil:
		return err
	}
	if err := a.show(all, func(w io.Writer) { writeImportResult(w, req, all, time.Since(start)) }); err != nil {
		return err
	}
	if n.GetFailedTags()+n.GetFailedRepositories() > 0 {
		return fmt.Errorf("%s and %s cannot be imported; see the notes for the reasons",
			verb.Count(n.GetFailedTags(), "tag"), countRepositories(n.GetFailedRepositories()))
	}
	return nil
}

func writeImportNotes(w io.Writer, notes []*adminv1.AdoptNote) {
	for _, note := range notes {
		name := note.GetRepository()
		if reference := note.GetReference(); strings.Contains(reference, ":") {
			name += "@" + reference
		} else if reference != "" {
			name += ":" + reference
		}
		verb.Say(w, "%-8s %s: %s", note.GetKind(), name, note.GetReason())
	}
}

func writeImportResult(w io.Writer, req *adminv1.AdoptRequest, res *adminv1.AdoptResponse, took time.Duration) {
	writeImportNotes(w, res.GetNotes())
	n, action := res.GetCounts(), "imported"
	if req.GetDryRun() {
		action = "would import"
	}
	verb.Say(w, "listed %s of %s in %v",
		verb.Count(n.GetKeys(), "key"), countRepositories(n.GetRepositories()), took.Round(100*time.Millisecond))
	verb.Say(w, "%s %s, %s of %s, and %s of tags", action, verb.Count(n.GetManifests(), "manifest"), verb.Count(n.GetBlobs(), "blob"),
		units.Bytes(n.GetBytes()), verb.Count(n.GetFormerValues(), "former value"))
	verb.Say(w, "tags: %d new, %d moved, %d deleted, %d unchanged, %d kept",
		n.GetNewTags(), n.GetMovedTags(), n.GetDeletedTags(), n.GetUnchangedTags(), n.GetKeptTags())
	if n.GetRegainedBlobs() > 0 {
		verb.Say(w, "found in the store again: %s", verb.Count(n.GetRegainedBlobs(), "lost blob"))
	}
	if n.GetFailedTags()+n.GetFailedManifests()+n.GetFailedRepositories() > 0 {
		verb.Say(w, "skipped: %s, %s, %s", verb.Count(n.GetFailedTags(), "tag"), verb.Count(n.GetFailedManifests(), "manifest"),
			countRepositories(n.GetFailedRepositories()))
	}
	verb.Warn(w, res.GetWarnings())
}

func countRepositories(n int64) string {
	if n == 1 {
		return "1 repository"
	}
	return fmt.Sprintf("%d repositories", n)
}
