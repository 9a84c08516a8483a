package gc

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// runUntagged deletes the manifests that nothing keeps, if the cycle was started with that option. The grace period of
// their blobs starts at the deletion (GC-8).
func (t *cycleRun) runUntagged(ctx context.Context) error {
	if !t.row.GetUntagged() {
		return t.enterPhase(ctx, metav1.CyclePhase_CYCLE_PHASE_MARK)
	}
	p := t.loadCursor()
	at := meta.UntaggedCursor{Repository: p.Repository, Digest: p.digest()}
	for {
		found, next, done, err := t.findUntagged(ctx, at)
		if err != nil {
			return err
		}
		if err := t.deleteUntagged(ctx, found); err != nil {
			return err
		}
		if done {
			return t.enterPhase(ctx, metav1.CyclePhase_CYCLE_PHASE_MARK)
		}
		at = next
		if err := t.checkpointIfDue(ctx, cursor{Repository: at.Repository, Digest: at.Digest.String()}); err != nil {
			return err
		}
	}
}

func (c *Collector) findUntagged(ctx context.Context, at meta.UntaggedCursor) (found []meta.UntaggedManifest, next meta.UntaggedCursor, done bool, err error) {
	f, err := findRows(ctx, c, at, c.limits.rowsPerCommand, (*meta.View).Untagged)
	return f.rows, f.next, f.done, err
}

// deleteUntagged proposes the deletion of the manifests, one repository at a time, and repeats a command that reports
// more work.
func (t *cycleRun) deleteUntagged(ctx context.Context, found []meta.UntaggedManifest) error {
	for len(found) > 0 {
		repository := found[0].Repository
		var digests [][]byte
		for len(found) > 0 && found[0].Repository == repository {
			digests = append(digests, found[0].Digest.Bytes())
			found = found[1:]
		}
		for range len(digests) { // Each command processes at least one manifest.
			result, err := t.proposeAction(ctx, "delete untagged manifests of "+repository, &metav1.Command{
				Kind: &metav1.Command_DeleteUntagged{DeleteUntagged: &metav1.DeleteUntagged{
					Cycle: t.row.GetBegun().GetIndex(), Repository: repository, Digests: digests,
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
func (t *cycleRun) runMark(ctx context.Context) error {
	at := t.loadCursor().digest()
	for {
		found, next, done, visited, err := t.findUnneeded(ctx, at)
		if err != nil {
			return err
		}
		if err := t.condemn(ctx, found); err != nil {
			return err
		}
		t.count.Marked += visited
		if done {
			return t.enterPhase(ctx, metav1.CyclePhase_CYCLE_PHASE_SWEEP)
		}
		at = next
		if err := t.checkpointIfDue(ctx, cursor{Digest: at.String()}); err != nil {
			return err
		}
	}
}

func (c *Collector) findUnneeded(ctx context.Context, at meta.Digest) (found []meta.UnneededBlob, next meta.Digest, done bool, visited int64, err error) {
	f, err := findRows(ctx, c, at, min(c.limits.rowsPerCommand, c.batchSize()), (*meta.View).Unneeded)
	return f.rows, f.next, f.done, f.visited, err
}

// condemn proposes to mark the blobs for deletion. Apply checks each blob again (GC-3) and counts the blobs that it
// marks.
func (t *cycleRun) condemn(ctx context.Context, found []meta.UnneededBlob) error {
	if len(found) == 0 {
		return nil
	}
	if err := t.deleteLimiter.WaitN(ctx, len(found)); err != nil {
		return fmt.Errorf("wait for the delete rate limit: %w", err)
	}
	c := &metav1.CondemnBlobs{Cycle: t.row.GetBegun().GetIndex()}
	for _, b := range found {
		c.Digests = append(c.Digests, b.Digest.Bytes())
	}
	_, err := t.proposeAction(ctx, "mark blobs for deletion from "+found[0].Digest.String(), &metav1.Command{Kind: &metav1.Command_CondemnBlobs{CondemnBlobs: c}})
	return err
}
