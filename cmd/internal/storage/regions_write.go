package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	apipush "github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pushRegions implements push.Regions.
type pushRegions struct{ m *Member }

// regionsForPush returns nil if this node has no regional stores.
func (m *Member) regionsForPush() apipush.Regions {
	if m.Regions == nil {
		return nil
	}
	return pushRegions{m}
}

// LedgerForImages returns the ledger for commands that add images without a push, and must wait for second copies.
func (m *Member) LedgerForImages() meta.Ledger {
	return apipush.WaitingLedger(m.ledger, m.regionsForPush())
}

// Usable offers a store that does not accept writes only as a last resort, because it may have recovered.
func (p pushRegions) Usable(ctx context.Context) (usable []apipush.RegionStore) {
	m := p.m
	draining := slices.DeleteFunc(m.Regions.Stores(ctx), acceptsLayers) // Running uploads may still use them.
	for _, s := range slices.Concat(m.Regions.Targets(ctx), draining) {
		if !m.isUsable(s) {
			continue
		}
		own := m.Stores.Regional[s.Region]
		admit := func(ctx context.Context) error { return m.admitRegion(ctx, s) }
		usable = append(usable, apipush.RegionStore{
			Store:  own.forClients(clientConfig{faults: m.faults, tracing: m.Stores.options.Tracing, admit: admit, explain: own.explain}),
			Region: s.Region, ID: s.ID, Accepts: acceptsLayers(s),
		})
	}
	return usable
}

func acceptsLayers(s replica.RegionStore) bool {
	return meta.Accepts(&metav1.RegionStore{State: s.State})
}

// rejectsWrites reports whether a store has a worse problem than a failed upload, after which it is still the last resort.
func rejectsWrites(s replica.RegionStore) bool {
	return s.WriteErr != nil && !errors.Is(s.WriteErr, errUploadFailed)
}

// isUsable reports whether a store has passed its last checks. This node's own store also has its ownership marker checked.
func (m *Member) isUsable(s replica.RegionStore) bool {
	return s.Err == nil && (s.Region != m.Regions.Home() || m.Identity.Problem() == "")
}

// admitRegion returns an error if a store that was usable no longer is.
func (m *Member) admitRegion(ctx context.Context, s replica.RegionStore) error {
	if s.Region == m.Regions.Home() {
		return m.Identity.AdmitWrite(ctx)
	}
	if !slices.ContainsFunc(m.Regions.Stores(ctx), func(now replica.RegionStore) bool { return now.ID == s.ID && now.Err == nil }) {
		return fmt.Errorf("the store of region %s is not usable", s.Region)
	}
	return nil
}

func (p pushRegions) Reachable(ctx context.Context, blob *metav1.Blob) bool {
	return p.m.Regions.Reachable(ctx, blob)
}

func (p pushRegions) Fetch(ctx context.Context, region string, d meta.Digest, blob *metav1.Blob) error {
	return p.m.Regions.Fetch(ctx, region, paced.Layer{Key: blob.GetKey(), Digest: d.String(), Size: blob.GetSize()})
}

// replicateUncommitted copies objects that a leader job has written to the jobStore, until they satisfy the two-copy rule.
// It returns the IDs of the stores that have all of them, for the job's commit. Without regional stores it returns nil.
func (m *Member) replicateUncommitted(ctx context.Context, objects ...*metav1.CopiedBlob) (copies []uint64, err error) {
	if m.Regions == nil {
		return nil, nil
	}
	stores, err := readLocal(ctx, m.ledger, regionStoresOf)
	if err != nil || !stores.Enabled() {
		return nil, err
	}
	for _, target := range m.Regions.Targets(ctx) {
		if copyErr := m.copyUncommitted(ctx, target, objects); copyErr != nil {
			err = errors.Join(err, fmt.Errorf("region %s: %w", target.Region, copyErr))
			continue
		}
		copies = append(copies, target.ID)
		if len(copies) == stores.Required() {
			return copies, nil
		}
	}
	return nil, errors.Join(fmt.Errorf("only %d of the required %d regions have the blobs", len(copies), stores.Required()), err)
}

func (m *Member) copyUncommitted(ctx context.Context, to replica.RegionStore, objects []*metav1.CopiedBlob) error {
	if to.Err != nil {
		return to.Err
	}
	const concurrentCopies = 8
	from := m.Regions.Home()
	if substitute, found := m.substituteStore(ctx); found {
		from = substitute.Region
	}
	settings, _ := m.cfg.Region(to.Region)
	reader := paced.NewReader(settings.Bandwidth)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentCopies)
	for _, o := range objects {
		group.Go(func() error {
			if to.Region == from { // The store may have been emptied, and have got a new ID, since the write.
				_, err := to.Blobs.Stat(ctx, o.GetKey())
				return err
			}
			layer := paced.Layer{Key: o.GetKey(), Digest: meta.Digest(o.GetDigest()).String(), Size: o.GetSize()}
			return reader.CopyKey(ctx, to.Keys, m.Stores.Regional[from].Blobs, layer)
		})
	}
	return group.Wait()
}

// substituteStore returns the regional store that takes the writes of jobs, if this node's own store cannot. The choice does not
// depend on distances, which may change during a write.
func (m *Member) substituteStore(ctx context.Context) (substitute replica.RegionStore, found bool) {
	if m.Regions == nil {
		return substitute, false
	}
	for _, s := range m.Regions.Targets(ctx) {
		switch {
		case !m.isUsable(s) || rejectsWrites(s):
		case found && s.WriteErr != nil:
		case s.Region == m.Regions.Home():
			return replica.RegionStore{}, false
		case !found || s.ID < substitute.ID:
			substitute, found = s, true
		}
	}
	return substitute, found
}

// hasWritableRegion reports whether this node's region has one of several stores, and the node can write to any of them. Its own store
// counts too, because the probes notice a recovery earlier than Identity.Reachable.
func (m *Member) hasWritableRegion(ctx context.Context) bool {
	if m.Regions == nil {
		return false
	}
	stores := m.Regions.Stores(ctx)
	isHome := func(s replica.RegionStore) bool { return s.Region == m.Regions.Home() }
	isWritable := func(s replica.RegionStore) bool { return acceptsLayers(s) && m.isUsable(s) && !rejectsWrites(s) }
	return len(stores) > 1 && slices.ContainsFunc(stores, isHome) && slices.ContainsFunc(stores, isWritable)
}

// admitWrite returns an error if this node has no store for new layers.
func (m *Member) admitWrite(ctx context.Context) error {
	if _, found := m.substituteStore(ctx); found {
		return nil
	}
	return m.Identity.AdmitWrite(ctx)
}

// jobStore is this node's store for the jobs that write layers. It uses the substituteStore while there is one. A write fails if
// that changes before replicateUncommitted has checked it.
type jobStore struct {
	blobs.Store
	m *Member
}

func (s jobStore) current(ctx context.Context) blobs.Store {
	if substitute, found := s.m.substituteStore(ctx); found {
		return substitute.Blobs
	}
	return s.Store
}

func (s jobStore) Stat(ctx context.Context, key string) (int64, error) {
	return s.current(ctx).Stat(ctx, key)
}

func (s jobStore) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	return s.current(ctx).Writer(ctx, a)
}

func (s jobStore) Finish(ctx context.Context, name blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	return s.current(ctx).Finish(ctx, name, p)
}

// jobKeys returns the driver of the jobStore.
func (m *Member) jobKeys() blobs.KeyWriter {
	if substitute, found := m.substituteStore(context.Background()); found {
		return substitute.Keys
	}
	return m.Stores.Primary().Keys
}

// storesToMigrate returns the imported stores. Their server-side copies go to the first store, so a swap of the roles or a
// substituteStore disables them.
func (m *Member) storesToMigrate() []adopted.Store {
	stores := slices.Clone(m.Stores.legacy.Stores)
	for i, s := range stores {
		if s.Copy == nil {
			continue
		}
		stores[i].Copy = func(ctx context.Context, key string, size int64, to blobs.Name) (string, error) {
			if _, found := m.substituteStore(ctx); found || m.Stores.Primary() != m.Stores.First {
				return "", blobs.ErrUnsupported
			}
			return s.Copy(ctx, key, size, to)
		}
	}
	return stores
}
