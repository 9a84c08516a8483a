package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// claimStore makes this cluster the owner of a regional store, unless it is already. The store must have no owner, or belong to
// the cluster from which this one was restored and has taken over.
func (g *garbageCollection) claimStore(ctx context.Context, s *store) error {
	var restored *metav1.Restored
	var index uint64
	err := g.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		system, err := v.System()
		restored, index = system.GetRestored(), v.Index()
		return err
	})
	if err != nil {
		return err
	}
	mark := owner.NewHeldMark(s.objects, g.ownership, slog.New(slog.DiscardHandler)) // A missing marker is expected here.
	seen, err := mark.Look(ctx)
	if err != nil || seen.Held == nil {
		return err
	}
	if err := g.checkClaim(ctx, s, seen, restored.GetClusterId()); err != nil {
		return err
	}
	adoption, err := mark.JudgeAdoption(ctx, seen.Ownership.Cluster, restored)
	if err != nil {
		return err
	}
	// The store never gets the layers that were marked for deletion before index, so a restore must not rely on them (GC-9).
	if _, err = mark.Adopt(ctx, adoption, index); err != nil {
		return err
	}
	g.log.InfoContext(ctx, "took ownership of a region's store", "store", s.location, "from", adoption.From)
	return nil
}

// checkClaim returns an error if another cluster may be using a store.
func (g *garbageCollection) checkClaim(ctx context.Context, s *store, seen owner.MarkSeen, predecessor string) error {
	reject := func(reason string) error {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "%s cannot be used: %s", s.location, reason)
	}
	switch {
	case s.unsuitable != "":
		return reject(s.unsuitable)
	case seen.Missing:
		_, _, err := s.driverObjects.Get(ctx, replica.MarkerName)
		if err == nil {
			return reject("it is or was a replica: use an empty bucket or directory")
		}
		if errors.Is(err, blobs.ErrNotFound) {
			return nil
		}
		return err
	case predecessor == "" || seen.Ownership.Cluster != predecessor:
		return reject(fmt.Sprintf("%v. Use an empty bucket or directory, or delete %s if its cluster is permanently gone",
			seen.Held, owner.MarkName))
	}
	err := g.checkOwner(ctx)
	if errors.Is(err, owner.ErrNotOwner) { // This cluster may be a drill, next to the original.
		return reject("it belongs to the cluster of the backup. If that is permanently gone, run `pontoon gc take-ownership --from " +
			predecessor + "` first")
	}
	return err
}
