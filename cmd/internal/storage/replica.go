package storage

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
)

// currentReplica returns the replication from the current primary store, or nil without a replica.
func (m *Member) currentReplica() *replica.Replica { return m.Replicas[m.Stores.Primary()] }

// openReplica prepares replication in both directions, if a replica is configured, and registers its leader job.
func (m *Member) openReplica(secretID func() string) error {
	c := m.cfg.Replica
	if !m.Stores.HasReplica() {
		m.formerReplica = replica.New(replica.Config{
			Ledger:      m.ledger,
			Primary:     m.Stores.First.forReplica(),
			PrimaryName: Name,
			Owns:        m.Owner.CheckOwner,
			Log:         m.log,
		})
		addLeaderJob(m.node, "replica", m.Stores.Restarting(func(ctx context.Context, a Roles) error {
			if a.requested {
				return m.formerReplica.BeginSwap(ctx)
			}
			return m.formerReplica.Discard(ctx)
		}))
		return nil
	}
	m.Replicas = map[*Store]*replica.Replica{}
	for from, to := range map[*Store]*Store{m.Stores.First: m.Stores.Second, m.Stores.Second: m.Stores.First} {
		primary, second := from.forReplica(), to.forReplica()
		primary.Archive, second.Blobs = m.Backups.Archive, m.faults.Store("replica", second.Blobs)
		m.Replicas[from] = replica.New(replica.Config{
			Ledger:           m.ledger,
			Primary:          primary,
			Replica:          second,
			PrimaryName:      Name,
			Imported:         m.Imported.Source,
			Admit:            m.Identity.Admit,
			Owns:             m.Owner.CheckOwner,
			MayDelete:        func(ctx context.Context) error { return m.checkMayDeleteFromReplica(ctx, second.Location) },
			MayBeLost:        m.MayBeLost,
			Archived:         m.Backups.Job.Archived,
			BackupKeys:       m.Backups.Keys,
			SecretID:         secretID,
			OnlyTicksAfter:   m.Backups.Job.OnlyTicksAfter,
			NotNewer:         func(ctx context.Context) error { return m.pause.Require(ctx, succession.Replica, 0) },
			StandbyMaxAge:    m.cfg.Standby.MaxAge,
			BytesPerSecond:   c.Bandwidth,
			KeepFor:          c.KeepFor,
			MaxDeletePercent: c.MaxDeletePercent,
			Log:              m.log,
		})
	}
	addLeaderJob(m.node, "replica", m.Stores.Restarting(m.leadReplica))
	return m.metrics.WatchReplica(func() metrics.ReplicaStats {
		s := m.currentReplica().LastStatus(context.Background())
		return metrics.ReplicaStats{
			Complete: s.Complete.Time, Pending: s.Pending, Problems: len(s.Problems), HeldLayers: s.Held.Layers,
			CopiedBytes: s.CopiedBytes, Fallbacks: s.Fallbacks, Repairs: s.Repairs,
		}
	})
}

// checkMayDeleteFromReplica checks both stores, because another copy of the cluster may reach only one of them.
func (m *Member) checkMayDeleteFromReplica(ctx context.Context, location string) error {
	if err := m.Owner.checkMayDelete(ctx); err != nil {
		return err
	}
	return m.pause.RequireDelete(ctx, location, succession.Layers)
}

func (m *Member) leadReplica(ctx context.Context, a Roles) error {
	switch {
	case a.requested:
		return m.Replicas[a.Primary].BeginSwap(ctx)
	case a.finishing:
		return m.Replicas[a.Primary].FinishSwap(ctx)
	}
	return m.Replicas[a.Primary].Lead(ctx)
}

// WatchReplica is the job of each node that reads the replica's marker and repairs damaged layers.
func (m *Member) WatchReplica(ctx context.Context, a Roles) error {
	return m.Replicas[a.Primary].Run(ctx)
}

// CheckSameStore is the readiness check of the primary store's identity. If no node has the right store, a node with a
// replica stays ready, because it serves pulls from there. So does a node of an added region that can use another region's store.
func (m *Member) CheckSameStore(ctx context.Context) error {
	if m.Stores.HasReplica() && m.Identity.Alone() {
		return nil
	}
	unusable := m.Identity.Problem() != "" || m.Identity.Reachable() != nil
	if unusable && m.hasWritableRegion(ctx) {
		return nil
	}
	return m.Identity.Ready(ctx)
}

// CheckReplica is the advisory health check of the replica.
func (m *Member) CheckReplica(ctx context.Context) error {
	err := m.currentReplica().Check(ctx)
	if m.Identity.Alone() {
		err = errors.Join(fmt.Errorf("pulls are served from the replica, and pushes fail: %w", m.Identity.Right()), err)
	}
	return err
}
