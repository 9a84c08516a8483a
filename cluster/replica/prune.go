package replica

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxWithdrawals limits the attempts to write the marker while the leader is writing it too.
const maxWithdrawals = 20

// explainFull replaces the error of a full store, whose text differs for each attempt, and adds advice.
func explainFull(err error) error {
	if !errors.Is(err, blobs.ErrNoRoom) || errors.Is(err, blobs.ErrTooLarge) {
		return err
	}
	return health.Advise(blobs.ErrNoRoom,
		"give the replica more free space; `pontoon storage prune-replica --dry-run` shows how much deleted layers use")
}

// Prune deletes the layers and backups that the primary store has deleted, regardless of Config.KeepFor and of the last complete
// moment. It is for a full replica, where that moment cannot advance. It returns the number and size of the layers.
func (r *Replica) Prune(ctx context.Context, dryRun bool) (layers, bytes int64, err error) {
	t, err := r.newCommandTerm(ctx)
	if err != nil {
		return 0, 0, err
	}
	m := &maintenance{term: t, requested: true}
	due, err := m.countPrunable(ctx)
	if err == nil && !dryRun {
		err = m.prune(ctx, due)
	}
	return due.Layers, due.Bytes, err
}

// countPrunable counts the layers that neither the metadata nor a backup in the primary store needs.
func (m *maintenance) countPrunable(ctx context.Context) (due HeldDeletion, err error) {
	err = m.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
		due.Through, _, err = v.OldestRestorable()
		return err
	})
	if err != nil {
		return due, err
	}
	err = m.eachExpired(ctx, due.Through, func(ctx context.Context, page []*metav1.ReplicaDeletion) error {
		return m.view(ctx, meta.Read{}, func(v *meta.View) error {
			for _, d := range page {
				known, err := m.isKnown(v, d.GetKey())
				if err != nil {
					return err
				}
				if !known && !strings.HasPrefix(d.GetKey(), objectname.AuditPrefix) {
					due.Layers, due.Bytes = due.Layers+1, due.Bytes+d.GetSize()
				}
			}
			return nil
		})
	})
	return due, err
}

func (m *maintenance) prune(ctx context.Context, due HeldDeletion) error {
	if err := m.checkMayDelete(ctx); err != nil {
		return err
	}
	withdrawErr := m.withdrawBefore(ctx, due.Through)
	if withdrawErr != nil && !errors.Is(withdrawErr, blobs.ErrNoRoom) { // Only deleting can make room for the marker.
		return withdrawErr
	}
	oldest, err := m.backups.OldestToKeep(ctx, time.Now(), due.Through)
	if err == nil && oldest > 0 {
		err = m.backups.Expire(ctx, oldest, nil)
	}
	if err == nil {
		err = m.eachExpired(ctx, due.Through, m.deleteObjects)
	}
	if withdrawErr != nil {
		err = errors.Join(err, m.withdrawBefore(context.WithoutCancel(ctx), due.Through))
	}
	return err
}

// withdrawBefore withdraws the complete moment if it precedes index (REPLICA-1). The write ends the leader's term.
func (m *maintenance) withdrawBefore(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 3*callTimeout)
	defer cancel()
	for range maxWithdrawals {
		marker, version, err := m.readOwnMarker(ctx)
		if err != nil {
			return err
		}
		marker.Held = HeldDeletion{}
		if marker.Complete.Index < index {
			marker.Complete = Moment{}
		}
		_, err = marker.Write(ctx, m.cfg.Replica.Objects, version)
		if !errors.Is(err, blobs.ErrChanged) {
			return err
		}
	}
	return fmt.Errorf("write the replica's ownership marker: %w", blobs.ErrChanged)
}
