package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// renameInterval is how often Rename looks for work. It is short, because pushes wait for a rename.
const renameInterval = time.Second

// Rename applies the steps of all renames in turn, until ctx is done. It cancels a rename whose step is rejected.
func (k Keeper) Rename(ctx context.Context) error { return k.poll(ctx, renameInterval, k.rename) }

// rename proposes steps until each rename has ended or waits for a verification or scan. It has one step in the log at a time,
// so another write waits for at most one.
func (k Keeper) rename(ctx context.Context) (failure error) {
	idleSince := map[string]time.Time{}
	for busy := true; busy; {
		var renames []*metav1.Rename
		err := k.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			renames, err = v.Renames()
			return err
		})
		if err != nil {
			return err
		}
		busy = false
		for _, r := range renames {
			if time.Since(idleSince[r.GetFrom()]) < renameInterval {
				continue
			}
			more, err := k.continueRename(ctx, r)
			if err != nil {
				failure = cmp.Or(failure, fmt.Errorf("rename %s to %s: %w", r.GetFrom(), r.GetTo(), err))
			}
			if !more {
				idleSince[r.GetFrom()] = time.Now()
			}
			busy = busy || more
		}
	}
	if failure == nil {
		health.Done(ctx, nil, time.Now().Add(renameInterval))
	}
	return failure
}

func (k Keeper) continueRename(ctx context.Context, r *metav1.Rename) (more bool, err error) {
	result, err := k.propose(ctx, "rename", meta.RenameStep(r.GetFrom(), r.GetTo()))
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_DENIED, metav1.Kind_KIND_IMMUTABLE, metav1.Kind_KIND_QUOTA, metav1.Kind_KIND_FROZEN:
		k.Log.Warn("a rename was rejected and is being undone", "from", r.GetFrom(), "to", r.GetTo(), "error", err)
		cancel := &metav1.CancelRename{From: r.GetFrom(), Started: r.GetStarted().GetIndex(), Failure: err.Error()}
		_, err = k.propose(ctx, "rename", &metav1.Command{Kind: &metav1.Command_CancelRename{CancelRename: cancel}})
		return err == nil, err
	}
	return result.GetCount().GetMore(), err
}
