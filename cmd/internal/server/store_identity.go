package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// sightTime bounds what one node waits for another's look at its store.
const sightTime = 3 * time.Second

// watchStore wires the watch of the store to the cluster; call it before the node runs.
func watchStore(s *store, n *cluster.Node, ledger meta.Ledger, markable func(context.Context) error, log *slog.Logger) *owner.Watch {
	asked := owner.Cluster{
		Ours:     func() ([]string, error) { return owner.Ours(n) },
		Layers:   func(ctx context.Context) ([]owner.Layer, error) { return owner.Layers(ctx, ledger, s.name) },
		Markable: markable,
	}
	host := n.Transport()
	if host != nil {
		asked.Others = func(ctx context.Context, keys []string) []owner.Sight { return askOthers(ctx, n, keys) }
	}
	same := owner.NewWatch(s.watched(), asked, log)
	if host != nil {
		clusterv1.RegisterStoreServiceServer(host.Registrar(), same.Service())
	}
	return same
}

// watched is the store as the watch asks it.
func (s *store) watched() owner.Store {
	w := owner.Store{
		Blobs: s.blobs, Objects: s.objects, Place: s.place, Ask: s.ask, Hint: s.hint, Make: s.make,
		NoBucket: func(err error) bool { return errors.Is(err, s3.ErrNoBucket) },
		Heard:    func(err error) { s.health.hear(&s.health.reading, err) },
		Refused: func() error {
			if s.health.problem() != "" {
				return errStoreRefuses
			}
			return nil
		},
	}
	if s.follow != nil {
		w.Follow = func() (changed, missing bool, err error) {
			changed, err = s.follow()
			return changed, errors.Is(err, fs.ErrMissing), err
		}
	}
	return w
}

// askOthers asks the other members at once, each for a moment.
func askOthers(ctx context.Context, n *cluster.Node, keys []string) []owner.Sight {
	ctx, cancel := context.WithTimeout(ctx, sightTime)
	defer cancel()
	var members []cluster.Member
	for _, m := range n.Status(ctx).Members {
		if m.GetId() != n.ID() {
			members = append(members, m)
		}
	}
	out := make([]owner.Sight, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		out[i] = owner.Sight{Node: cmp.Or(m.GetName(), m.GetId()), Leads: m.Leader, Silent: true}
		asking.Go(func() {
			if conn, err := n.Transport().Conn(m.GetId(), transport.Control); err == nil {
				owner.Ask(ctx, conn, keys, &out[i])
			}
		})
	}
	asking.Wait()
	return out
}

// founder is the owner mark as who founds a cluster takes it: each refusal says what to mend.
type founder struct {
	owner.Mark
	store *store
}

// Claim implements cluster.Mark.
func (f founder) Claim(ctx context.Context, clusterID, epoch string) error {
	if f.store.unfit != "" {
		return errors.New(f.store.unfit)
	}
	err := f.Mark.Claim(ctx, clusterID, epoch)
	if why := f.store.explain(err); why != "" {
		return fmt.Errorf("%s: %w", why, err)
	}
	return err
}
