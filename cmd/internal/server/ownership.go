package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/cluster/owner"
)

// takeOtherStores completes `gc take-ownership`, after this node's store belongs to the cluster.
func (r *registry) takeOtherStores(ctx context.Context) error {
	var errs []error
	for _, s := range r.regionalStores(ctx) {
		if s.Err != nil { // Garbage collection reports its owner when it returns.
			continue
		}
		if err := r.gc.takeRegionalStore(ctx, r.gc.regionMarks[s.Region].held); err != nil {
			errs = append(errs, fmt.Errorf("the store of region %s: %w", s.Region, err))
		}
	}
	r.pause().Recheck(ctx)
	r.InheritReplica(ctx)
	return errors.Join(errs...)
}

// takeRegionalStore takes a store from another incarnation of this cluster.
func (g *garbageCollection) takeRegionalStore(ctx context.Context, mark *owner.HeldMark) error {
	self, err := g.ownership(ctx)
	if err != nil {
		return err
	}
	seen, err := mark.Look(ctx)
	if err != nil || seen.Ownership.Cluster != self.Cluster || seen.Ownership.Same(self) {
		return err
	}
	adoption, err := mark.JudgeAdoption(ctx, self.Cluster, nil)
	if err != nil {
		return err
	}
	sweptIndex, err := g.maxSweptIndex(ctx)
	if err != nil {
		return err
	}
	_, err = mark.Adopt(ctx, adoption, sweptIndex)
	return err
}

// InheritReplica lets the commands that take ownership and resume the cluster also take the replica of a stopped predecessor.
// They succeed without it, and the replica's status then names the remaining step.
func (r *registry) InheritReplica(ctx context.Context) {
	if !r.hasReplica() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	if err := r.currentReplica().Inherit(ctx); err != nil {
		r.log.InfoContext(ctx, "the replica was not taken over", "reason", err)
	}
}
