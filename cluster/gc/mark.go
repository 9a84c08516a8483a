package gc

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// runUntagged deletes the manifests that nothing keeps, if the cycle was started with the Untagged option. The grace
// period of their blobs starts at the deletion (GC-8).
func (r *cycleRun) runUntagged(ctx context.Context) error {
	if !r.row.GetUntagged() {
		return r.enterPhase(ctx, metav1.CyclePhase_CYCLE_PHASE_MARK)
	}
	p := r.loadCursor()
	at := meta.UntaggedCursor{Repository: p.Repository, Digest: p.digest()}
	var pushes activePushes
	for {
		found, next, done, err := r.findUntagged(ctx, at, &pushes)
		if err != nil {
			return err
		}
		if err := r.deleteUntagged(ctx, found); err != nil {
			return err
		}
		if done {
			return r.enterPhase(ctx, metav1.CyclePhase_CYCLE_PHASE_MARK)
		}
		at = next
		if err := r.checkpointIfDue(ctx, cursor{Repository: at.Repository, Digest: at.Digest.String()}); err != nil {
			return err
		}
	}
}

func (c *Collector) findUntagged(
	ctx context.Context, at meta.UntaggedCursor, pushes *activePushes,
) (found []meta.UntaggedManifest, next meta.UntaggedCursor, done bool, err error) {
	f, err := findRows(ctx, c, at, c.limits.rowsPerCommand, (*meta.View).Untagged)
	if err == nil {
		found, err = withoutAwaited(ctx, c, pushes, f.rows, awaitingManifest)
	}
	return found, f.next, f.done, err
}

// deleteUntagged proposes the deletion of the manifests, one repository at a time, and repeats a command that reports
// more work.
func (r *cycleRun) deleteUntagged(ctx context.Context, found []meta.UntaggedManifest) error {
	for len(found) > 0 {
		repository := found[0].Repository
		var digests [][]byte
		for len(found) > 0 && found[0].Repository == repository {
			digests = append(digests, found[0].Digest.Bytes())
			found = found[1:]
		}
		for range len(digests) { // Each command processes at least one manifest.
			result, err := r.proposeAction(ctx, "delete untagged manifests of "+repository, &metav1.Command{
				Kind: &metav1.Command_DeleteUntagged{DeleteUntagged: &metav1.DeleteUntagged{
					Cycle: r.row.GetBegun().GetIndex(), Repository: repository, Digests: digests,
				}}})
			if err != nil {
				return err
			}
			if !result.GetCount().GetMore() {
				break
			}
		}
	}
	return nil
}

// runMark marks the blobs that nothing needs for deletion.
func (r *cycleRun) runMark(ctx context.Context) error {
	at := r.loadCursor().digest()
	var pushes activePushes
	for {
		found, next, done, visited, err := r.findUnneeded(ctx, at, &pushes)
		if err != nil {
			return err
		}
		if err := r.condemn(ctx, found); err != nil {
			return err
		}
		r.count.Marked += visited
		if done {
			return r.enterPhase(ctx, metav1.CyclePhase_CYCLE_PHASE_SWEEP)
		}
		at = next
		if err := r.checkpointIfDue(ctx, cursor{Digest: at.String()}); err != nil {
			return err
		}
	}
}

func (c *Collector) findUnneeded(
	ctx context.Context, at meta.Digest, pushes *activePushes,
) (found []meta.UnneededBlob, next meta.Digest, done bool, visited int64, err error) {
	f, err := findRows(ctx, c, at, min(c.limits.rowsPerCommand, c.batchSize()), (*meta.View).Unneeded)
	if err == nil {
		found, err = withoutAwaited(ctx, c, pushes, f.rows, awaitingBlob)
	}
	return found, f.next, f.done, f.visited, err
}

// condemn proposes to mark the blobs for deletion. Apply checks each blob again (GC-3) and counts the blobs that it
// marks.
func (r *cycleRun) condemn(ctx context.Context, found []meta.UnneededBlob) error {
	if len(found) == 0 {
		return nil
	}
	if err := r.deleteLimiter.WaitN(ctx, len(found)); err != nil {
		return fmt.Errorf("wait for the delete rate limit: %w", err)
	}
	c := &metav1.CondemnBlobs{Cycle: r.row.GetBegun().GetIndex()}
	for _, b := range found {
		c.Digests = append(c.Digests, b.Digest.Bytes())
	}
	command := &metav1.Command{Kind: &metav1.Command_CondemnBlobs{CondemnBlobs: c}}
	_, err := r.proposeAction(ctx, "mark blobs for deletion from "+found[0].Digest.String(), command)
	return err
}
