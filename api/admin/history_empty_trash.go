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
	e := &emptying{tag: req.GetTag(), digest: d, seen: out.GetIndex(), justDeleted: justDeleted}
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
			if e.add(v, value) {
				keys = append(keys, value.Key)
				out.Values++
			}
		}, func() (err error) {
			if c := (&metav1.EmptyTrash{Repository: life.Repository, Values: keys}); len(keys) > 0 && !req.GetPreview() {
				_, err = propose(ctx, h.ledger, &metav1.Command{Kind: &metav1.Command_EmptyTrash{EmptyTrash: c}})
			}
			keys = nil
			return err
		})
	})
	switch err := cmp.Or(err, e.err); {
	case err != nil || out.GetValues() == 0:
		return out, cmp.Or(err, e.frozen)
	case e.frozen != nil && !req.GetPreview():
		return nil, fmt.Errorf("the trash of a frozen repository cannot be emptied: %w", e.frozen)
	}
	out.Erasure.Remains = e.describeRemains()
	return out, nil
}

// maxRemnants limits the remaining images that a response names.
const maxRemnants = 50

// emptying selects the values of one EmptyTrash call, and collects what the call does not erase.
type emptying struct {
	tag         string
	digest      meta.Digest
	seen        uint64
	justDeleted bool
	// frozen is the error of the first repository in frozenNames, and err the first error of a read.
	frozen, err           error
	frozenNames, remnants []string
	// inUse describes the images that a tag or index keeps. Unless the call selects a tag or digest, unlisted only counts their values.
	inUse    []string
	unlisted int
}

// add reports whether the call removes a value.
func (e *emptying) add(v callerView, value meta.Value) bool {
	selects := func(other meta.Value) bool {
		d := meta.Digest(other.GetDigest())
		isEarlierRepository := e.justDeleted && v.History().NameReused(other.Life)
		return other.Claims() && other.GetEnded().GetIndex() <= e.seen && !isEarlierRepository &&
			cmp.Or(e.tag, other.Tag) == other.Tag && cmp.Or(e.digest, d) == d
	}
	if !selects(value) {
		return false
	}
	if rejection := v.Frozen(value.Repository); rejection != nil { // continue: pushes to other repositories may need the space
		e.frozen = cmp.Or(e.frozen, rejection)
		if len(e.frozenNames) <= maxNamesInMessage && !slices.Contains(e.frozenNames, value.Repository) {
			e.frozenNames = append(e.frozenNames, value.Repository)
		}
		return false
	}
	image, lines := meta.Digest(value.GetDigest()), &e.remnants
	isBulk := e.tag == "" && e.digest == ""
	if v.InUse(value.Repository, image) {
		if isBulk {
			e.unlisted++
			return true
		}
		lines = &e.inUse
	}
	if len(*lines) <= maxRemnants {
		found, err := v.remnants(value.Repository, meta.Remnants{Emptied: selects, SkipShared: isBulk}, image)
		*lines, e.err = distinct(append(*lines, found...)), cmp.Or(e.err, err)
	}
	return true
}

// describeRemains returns a line for the frozen repositories, and one for each image that is not erased.
func (e *emptying) describeRemains() string {
	lines := slices.Concat(e.remnants, e.inUse)
	if len(lines) > maxRemnants {
		lines = append(lines[:maxRemnants], "more images are not erased, and are not listed")
	}
	if e.unlisted > 0 {
		lines = append(lines, fmt.Sprintf("images that a tag or index still uses are not erased (%d of the values)", e.unlisted))
	}
	if len(e.frozenNames) > maxNamesInMessage {
		e.frozenNames[maxNamesInMessage] = "and more"
	}
	if e.frozen != nil {
		lines = slices.Insert(lines, 0, "frozen repositories are left out: "+strings.Join(e.frozenNames, ", "))
	}
	return strings.Join(lines, "\n")
}

// remnants describes what remains of an image once the values that satisfy m.Emptied have left the trash.
func (v callerView) remnants(repository string, m meta.Remnants, d meta.Digest, children ...meta.Digest) ([]string, error) {
	deleted, err := v.visibleDeleted(repository)
	if err != nil {
		return nil, err
	}
	m.Guard, m.Deleted = v.guard(repository), deleted
	return m.Describe(d, children...)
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

// deleteImage proposes the deletion of a tag or manifest, unless preview is set. erasure is nil unless the deletion is permanent. It
// gets the reason why the image is not erased.
func (h historyService) deleteImage(ctx context.Context, c *metav1.Command, digest string, preview bool, erasure *adminv1.Erasure) error {
	c.Envelope = envelope(ctx)
	d, err := meta.ParseDigest(digest)
	repository := cmp.Or(c.GetDeleteTag().GetRepository(), c.GetDeleteManifest().GetRepository())
	var children []meta.Digest
	if err == nil && erasure != nil {
		err = viewAsCaller(ctx, h.ledger, repository, func(v callerView) (err error) {
			children, err = v.Descendants(repository, d)
			return err
		})
	}
	if err == nil && !preview {
		_, err = h.ledger.Propose(ctx, c)
	}
	if err != nil || erasure == nil {
		return err
	}
	return viewAsCaller(ctx, h.ledger, repository, func(v callerView) error {
		if preview {
			after, _ := v.Suppose(c) // after a rejection, the image remains
			v.View = cmp.Or(after, v.View)
		}
		remnants, err := v.remnants(repository, meta.Remnants{Emptied: func(meta.Value) bool { return false }}, d, children...)
		erasure.Remains = strings.Join(remnants, "\n")
		return err
	})
}
