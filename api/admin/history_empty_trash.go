package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (h historyService) EmptyTrash(ctx context.Context, req *adminv1.EmptyTrashRequest) (*adminv1.EmptyTrashResponse, error) {
	out, err := h.emptyTrash(ctx, req, false)
	if err == nil && out.GetValues() == 0 {
		err = h.checkNameExists(ctx, req.GetRepositories())
	}
	return out, err
}

// emptyTrash releases the values that req selects. If justDeleted is true, it completes the permanent deletion of a repository, and
// skips earlier repositories of that name.
func (h historyService) emptyTrash(ctx context.Context, req *adminv1.EmptyTrashRequest, justDeleted bool,
) (*adminv1.EmptyTrashResponse, error) {
	d, err := parseTagAndDigest(req.GetTag(), req.GetDigest())
	if err != nil {
		return nil, err
	}
	pattern, project := req.GetRepositories(), req.GetProject()
	if (pattern == "") == (project == "") || (project != "" && meta.ProjectOf(project+"/") != project) {
		return nil, invalid(metav1.Noun_NOUN_NAME, "expected either repositories or a project, which has no slash")
	}
	if project != "" {
		pattern = project + "/**"
	}
	in, err := parsePattern(pattern)
	if err != nil {
		return nil, err
	}
	out := &adminv1.EmptyTrashResponse{}
	err = viewAsCaller(ctx, h.ledger, string(in), func(v callerView) (err error) {
		out.Index = cmp.Or(req.GetSeen(), v.Index())
		out.Erasure, err = h.erasure(v)
		return cmp.Or(checkDeleteEnabled(h.noDelete, v.rights), v.History().Kept(), err)
	})
	if err != nil {
		return nil, err
	}
	if project == meta.ProjectOf("") { // this project includes the names without a slash, which only ** matches
		pattern = policy.Everything
	}
	var frozen error
	var left []string
	err = h.eachLife(ctx, pattern, func(life meta.Life) error {
		if project != "" && meta.ProjectOf(life.Repository) != project {
			return nil
		}
		// A deleted repository that the caller cannot see still counts for the quota, so emptying the whole project
		// includes it. So does a permanent deletion, whose caller was authorized to delete the repository.
		wholeProject := project != "" && req.GetTag() == "" && d == ""
		if !wholeProject && !justDeleted {
			if _, visible, err := h.isVisible(ctx, life); !visible {
				return err
			}
		}
		var keys [][]byte
		return h.eachValue(ctx, life, req.GetTag(), func(v callerView, value meta.Value) {
			if !value.Claims() || value.GetEnded().GetIndex() > out.GetIndex() || (d != "" && d != meta.Digest(value.GetDigest())) {
				return
			}
			if justDeleted && v.History().NameReused(life) {
				return
			}
			if rejection := v.Frozen(life.Repository); rejection != nil { // continue: pushes to other repositories may need the space
				frozen = cmp.Or(frozen, rejection)
				if len(left) <= maxNamesInMessage && !slices.Contains(left, life.Repository) {
					left = append(left, life.Repository)
				}
				return
			}
			keys = append(keys, value.Key)
			out.Values++
		}, func() (err error) {
			if c := (&metav1.EmptyTrash{Repository: life.Repository, Values: keys}); len(keys) > 0 && !req.GetPreview() {
				_, err = propose(ctx, h.ledger, &metav1.Command{Kind: &metav1.Command_EmptyTrash{EmptyTrash: c}})
			}
			keys = nil
			return err
		})
	})
	switch {
	case err != nil || out.GetValues() == 0:
		return out, cmp.Or(err, frozen)
	case frozen != nil && !req.GetPreview():
		return nil, fmt.Errorf("the trash of a frozen repository cannot be emptied: %w", frozen)
	case frozen != nil:
		if len(left) > maxNamesInMessage {
			left[maxNamesInMessage] = "and more"
		}
		out.Erasure.Remains = "frozen repositories are left out: " + strings.Join(left, ", ")
	}
	return out, nil
}

// erasure returns when content that is permanently deleted now will leave the blob store.
func (l Lifecycle) erasure(v callerView) (*adminv1.Erasure, error) {
	system, err := v.System()
	if err != nil {
		return nil, err
	}
	readable := time.Now().Add(time.Duration(system.GetSettings().GetGrace()))
	out := &adminv1.Erasure{
		ReadableUntil: timestamppb.New(readable),
		NotBefore:     timestamppb.New(readable.Add(time.Duration(system.GetSettings().GetDeleteDelay()))),
	}
	backups, err := v.Backups()
	for _, b := range backups {
		if b.GetState() == metav1.BackupState_BACKUP_STATE_RETIRED {
			continue
		}
		out.Snapshots++
		if b.GetHold() {
			out.HeldSnapshots = append(out.HeldSnapshots, b.ID)
		}
	}
	if l.Retired != nil && out.GetSnapshots() > 0 {
		if until := l.Retired(); !until.IsZero() {
			out.SnapshotsUntil = timestamppb.New(until)
		}
	}
	return out, err
}

// deletionTimes returns when the content of a permanent deletion is erased. For any other deletion it returns until when
// the trash keeps the content, or nil if it does not. It fails if the repository is frozen.
func (l Lifecycle) deletionTimes(
	v callerView, repository string, forEver bool, tags ...string,
) (*adminv1.Erasure, *timestamppb.Timestamp, error) {
	if err := v.Frozen(repository); err != nil {
		return nil, nil, err
	}
	if forEver {
		erasure, err := l.erasure(v)
		return erasure, nil, cmp.Or(v.authorize(policy.Administer, repository), err, v.History().Kept())
	}
	system, err := v.System()
	keep := meta.Window(system, repository, "")
	for _, tag := range tags {
		keep = min(keep, meta.Window(system, repository, tag))
	}
	if keep == 0 {
		return nil, nil, err
	}
	return nil, timestamppb.New(time.Now().Add(time.Duration(keep))), err
}

// explainRemains adds to erasure, which may be nil, the reason why the manifest is still stored.
func (h historyService) explainRemains(ctx context.Context, repository, digest string, erasure *adminv1.Erasure) error {
	if erasure == nil {
		return nil
	}
	return viewAsCaller(ctx, h.ledger, repository, func(v callerView) error {
		d, err := meta.ParseDigest(digest)
		if err == nil {
			erasure.Remains, err = v.History().Remains(repository, d)
		}
		if err != nil || erasure.GetRemains() != "" {
			return err
		}
		deleted, err := v.visibleDeleted(repository)
		if slices.ContainsFunc(deleted, func(l meta.Life) bool { return v.History().Holding(l, d) }) {
			erasure.Remains = fmt.Sprintf("the trash of a deleted repository with the same name holds it: run `pontoon trash empty %s@%s`",
				repository, d)
		}
		return err
	})
}
