package standby

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
)

// pendingFile holds a pendingClaim, from before a failover completes the data directory until it has claimed the store.
const pendingFile = "failover.json"

// pendingClaim is the last step of a failover: making the replica the primary store of the new cluster.
type pendingClaim struct {
	Failover *replica.Failover `json:"failover"`
	Owner    owner.Ownership   `json:"owner"`
	// Index is the last log index of the old cluster that was kept.
	Index uint64 `json:"index"`
}

// Resume finishes a failover whose node stopped just before the last step. Call it before a member starts. It returns an error
// if another failover has replaced that one. It does not use c.Archive.
func Resume(ctx context.Context, c Config) error {
	var claim pendingClaim
	err := disk.ReadJSON(filepath.Join(c.DataDir, pendingFile), &claim)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	s := &Standby{cfg: c}
	founded := cluster.HasState(c.DataDir) != nil && cluster.ExamineDirectory(c.DataDir, claim.Owner.Cluster) == nil
	if err == nil && founded {
		err = s.resume(ctx, claim)
	}
	if err != nil {
		return fmt.Errorf("finish the interrupted failover: %w", err)
	}
	return s.removePendingClaim()
}

func (s *Standby) resume(ctx context.Context, claim pendingClaim) error {
	id, err := s.storeOwner(ctx)
	if err != nil || id == claim.Owner.Cluster {
		return err
	}
	if err := s.checkNotSuperseded(ctx, claim.Failover); err != nil {
		return err
	}
	s.cfg.Log.InfoContext(ctx, "finishing the interrupted failover", "cluster", claim.Owner.Cluster)
	return s.takeOwnership(ctx, claim)
}

// DiscardFailover waits for a running failover, and removes the files of an unfinished one, so that the node can join a cluster.
func (s *Standby) DiscardFailover() error {
	s.failingOver.Lock()
	defer s.failingOver.Unlock()
	return cluster.DiscardRestoration(s.cfg.DataDir)
}

// savePendingClaim records the last step of a failover in the data directory.
func (s *Standby) savePendingClaim(into *cluster.Restoration, f *replica.Failover) (pendingClaim, error) {
	v := into.View()
	defer v.Close()
	system, err := v.System()
	if err != nil {
		return pendingClaim{}, err
	}
	claim := pendingClaim{Failover: f, Owner: owner.OwnershipOf(system), Index: system.GetRestored().GetIndex()}
	return claim, disk.WriteJSON(filepath.Join(s.cfg.DataDir, pendingFile), claim)
}

func (s *Standby) removePendingClaim() error {
	return errors.Join(os.Remove(filepath.Join(s.cfg.DataDir, pendingFile)), disk.SyncFolder(s.cfg.DataDir))
}

// takeOwnership makes the replica the primary store of the new cluster. It continues during a shutdown, because that cluster
// already exists.
func (s *Standby) takeOwnership(ctx context.Context, claim pendingClaim) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*callTimeout)
	defer cancel()
	silent := slog.New(slog.DiscardHandler) // A missing marker is expected here, and would be logged as an error.
	mark := owner.NewHeldMark(s.cfg.Objects, func(context.Context) (owner.Ownership, error) { return claim.Owner, nil }, silent)
	plan, err := mark.JudgeAdoption(ctx, "", nil)
	if err == nil {
		_, err = mark.Adopt(ctx, plan, claim.Index)
	}
	return err
}
