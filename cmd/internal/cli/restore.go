package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type historyClient = adminv1connect.HistoryServiceClient

var historyService = newService(adminv1connect.NewHistoryServiceClient)

// restorer implements the commands that restore deleted or overwritten content: `tag restore`, `manifest restore`, `repo
// restore` and `retention undo`.
type restorer struct {
	app     *app
	consent verb.Consent
	req     adminv1.RestoreRequest
}

const restoreHelp = "\n\nSignatures and SBOMs are restored with their image. " +
	"A tag that now points to a different image is skipped unless you use\n" +
	"--overwrite. A tag that is pushed after the preview is always skipped.\n\n" +
	"Exit codes: 3 not found; 4 some items were rejected, and the rest were restored."

func (r *restorer) newCommand(form, short, example string) *cobra.Command {
	return r.addHelpAndFlags(&cobra.Command{
		Use: "restore " + form, Short: short, Example: example,
		Args: rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := parseReference(cmd, args[0], form)
			if err != nil {
				return err
			}
			r.req.Repositories, r.req.Tag, r.req.Digest = ref.repository, ref.tag, cmp.Or(ref.digest, r.req.GetDigest())
			return r.run(cmd)
		},
	})
}

func (r *restorer) addHelpAndFlags(cmd *cobra.Command) *cobra.Command {
	cmd.Long = cmd.Short + "." + restoreHelp
	r.consent.Flags(cmd)
	cmd.Flags().BoolVar(&r.req.Move, "overwrite", false, "also restore tags that now point to a different image")
	flagAlias(cmd, "move", "overwrite")
	return cmd
}

func (r *restorer) run(cmd *cobra.Command) error {
	if r.consent.Dry || !r.consent.Yes {
		if ok, err := r.preview(cmd); !ok {
			return err
		}
	}
	r.req.Preview = false
	res, err := streamAll(cmd.Context(), r.app, historyService, historyClient.Restore, &r.req)
	if err != nil {
		if len(res.GetRestored()) == 0 {
			return err
		}
		verb.Say(cmd.ErrOrStderr(), "the restore was interrupted: run the same command again to continue")
	}
	return cmp.Or(err, r.app.show(res, restoredText("restored", res)), r.rejectedError(res))
}

// preview prints what would be restored and reports whether to continue. It then limits the request to what was shown.
func (r *restorer) preview(cmd *cobra.Command) (bool, error) {
	r.req.Preview = true
	res, err := streamAll(cmd.Context(), r.app, historyService, historyClient.Restore, &r.req)
	if err != nil {
		return false, err
	}
	// Print only the preview if there is nothing to do. For a retention run or a repository, continue even if no image is
	// left to restore, because the run must still be stopped and the repository made visible again.
	if restored, _, _ := countRestored(res); (restored == 0 && r.isSingleImage()) || res.GetNote() != "" {
		r.consent.Dry = true
	}
	if ok, err := r.app.confirmChange(cmd, r.consent, res, restoredText("would restore", res)); !ok {
		return false, cmp.Or(err, r.rejectedError(res))
	}
	r.req.Seen = res.GetIndex()
	if r.req.GetTag() != "" {
		r.req.Digest = res.GetRestored()[0].GetValue().GetDigest() // the tag's previous image may change meanwhile
	}
	return true, nil
}

func (r *restorer) isSingleImage() bool { return r.req.GetTag() != "" || r.req.GetDigest() != "" }

func countRestored(res *adminv1.RestoreResponse) (restored, unchanged, rejected int) {
	for _, item := range res.GetRestored() {
		switch {
		case item.GetRefusal() != "":
			rejected++
		case item.GetUnchanged():
			unchanged++
		default:
			restored++
		}
	}
	return restored, unchanged, rejected
}

func restoredText(action string, res *adminv1.RestoreResponse) func(io.Writer) {
	return func(w io.Writer) {
		if res.GetNote() != "" {
			verb.Say(w, "nothing to do for %s", res.GetNote())
			return
		}
		for _, item := range res.GetRestored() {
			v := item.GetValue()
			name := strings.TrimSuffix(v.GetRepository()+":"+v.GetTag(), ":") + "@" + v.GetDigest()
			switch {
			case item.GetRefusal() != "":
				verb.Say(w, "denied %s: %s", name, item.GetRefusal())
			case !item.GetUnchanged():
				verb.Say(w, "%s %s%s", action, name, restoredDetails(item))
			}
		}
		restored, unchanged, rejected := countRestored(res)
		verb.Say(w, "%s %d; %d in place already, %d denied", action, restored, unchanged, rejected)
		if res.GetWarning() != "" {
			verb.Warn(w, []string{res.GetWarning()})
		}
	}
}

func restoredDetails(item *adminv1.Restored) (text string) {
	if item.GetReplaces() != "" {
		text += ", replacing " + item.GetReplaces()
	}
	if item.GetManifests() > 1 || item.GetAttachedTags() > 0 {
		text += fmt.Sprintf(" (%s, %s)", verb.Count(item.GetManifests(), "manifest"), verb.Count(item.GetAttachedTags(), "attached tag"))
	}
	return text
}

// rejectedError returns an error with advice if the node rejected some items of a restore, and nil otherwise.
func (r *restorer) rejectedError(res *adminv1.RestoreResponse) error {
	_, _, rejected := countRestored(res)
	if rejected == 0 {
		return nil
	}
	// A restored repository is no longer in the trash, so repeating the same command would find nothing.
	repositoryRestored := !r.req.GetPreview() && !r.isSingleImage() &&
		r.req.GetRun() == 0 && r.req.GetToIndex() == 0 && r.req.GetToTime() == nil
	retryIndex, tagMoved := map[string]uint64{}, false
	for _, item := range res.GetRestored() {
		if item.GetRefusal() == "" {
			continue
		}
		tagMoved = tagMoved || (item.GetReplaces() != "" && item.GetValue().GetRestorable())
		if name, index := item.GetValue().GetRepository(), item.GetValue().GetEnded().GetIndex()-1; repositoryRestored {
			retryIndex[name] = min(index, cmp.Or(retryIndex[name], index))
		}
	}
	text := fmt.Sprintf("%d of %d denied", rejected, len(res.GetRestored()))
	if tagMoved && !r.req.GetMove() {
		text += "\nuse --overwrite to also restore tags that now point to a different image"
	}
	for _, name := range slices.Sorted(maps.Keys(retryIndex)) {
		text += fmt.Sprintf("\nto retry the rest, run `pontoon repo restore %s --to %d`", name, retryIndex[name])
	}
	return connect.NewError(connect.CodeFailedPrecondition, errors.New(text))
}

const restoreToUsage = "restore to a log index (48213), " +
	"a time ('2026-11-20 09:00', local unless it has a time zone) or a duration ago (2h, 3d)"

// restorePoint is the flag --to. It accepts a log index, a time or a duration before now.
type restorePoint struct{ req *adminv1.RestoreRequest }

func (p restorePoint) Set(text string) error {
	p.req.ToIndex, p.req.ToTime = 0, nil
	now := time.Now()
	if index, err := strconv.ParseUint(text, 10, 64); err == nil && index > 0 {
		p.req.ToIndex = index
	} else if t, ok := verb.ParseTimeOrAge(text, now, time.Local); ok && !t.Equal(now) {
		p.req.ToTime = timestamppb.New(t)
	} else {
		return errors.New("expected an index (48213), a time (2026-11-20T09:00:00+01:00) or a duration (2h, 3d)")
	}
	return nil
}

func (restorePoint) String() string { return "" }
func (restorePoint) Type() string   { return "moment" }
