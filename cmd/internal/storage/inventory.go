package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Inventory finds out which stores have a layer, and which stores share a bucket or a disk. It implements admin.Inventory.
type Inventory struct {
	cfg    *config.Config
	member *Member
	// listedLayers is the progress of the running calls of listRemaining.
	listedLayers atomic.Int64
	// verified holds the time at which VerifyOtherRegions last succeeded, by store ID.
	verified sync.Map
}

// verifiedFor is how long a repeated command relies on the result of VerifyOtherRegions, which can take hours.
const verifiedFor = time.Hour

// listRemaining lists the cluster's own stores before a copy is released, and calls uncopied for each needed layer that none has.
// It lists only the stores that remains selects. A store that cannot be listed has no copies. reads selects the stores in which
// the content is verified.
func (in *Inventory) listRemaining(
	ctx context.Context, remains func(listedStore) bool, reads func(context.Context, listedStore) bool,
	needs func(replica.ListedLayer) bool, uncopied func(replica.ListedLayer) error,
) ([]string, error) {
	stores := slices.DeleteFunc(in.member.allStores(ctx), func(s listedStore) bool { return !remains(s) })
	var listings []*replica.Listing
	for _, s := range stores {
		listings = append(listings, &replica.Listing{
			Store: s.store.Blobs, Region: s.region, Needs: needs, Err: s.admit(ctx),
			Reader: paced.NewReader(in.cfg.Scrub.Bandwidth), Damaged: reads(ctx, s),
		})
	}
	var checked int64
	defer func() { in.listedLayers.Add(-checked) }()
	err := replica.ListCopies(ctx, in.member.ledger, Name, listings, func(page []replica.ListedLayer) error {
		checked += int64(len(page))
		in.listedLayers.Add(int64(len(page)))
		for _, l := range page {
			if l.Found > 0 || !needs(l) {
				continue
			}
			if err := uncopied(l); err != nil {
				return err
			}
		}
		return nil
	})
	var warnings []string
	for i, l := range listings {
		name := stores[i].store.Location
		if l.Region != "" {
			name = "region " + l.Region
		}
		if l.Err != nil {
			warnings = append(warnings, fmt.Sprintf("the copies in %s are not counted: %v", name, l.Err))
		} else if l.Missing > 0 {
			warnings = append(warnings, fmt.Sprintf("%s lacks %s", name, units.Count(l.Missing, "layer")))
		}
	}
	return warnings, err
}

// hasBadLayers reports whether one of the cluster's own stores has failed its verification.
func (in *Inventory) hasBadLayers(ctx context.Context, s listedStore) bool {
	resource := jobs.Store
	switch s.role {
	case succession.Regional:
		resource = jobs.Region + s.region
	case succession.Replica:
		resource = jobs.Replica
	}
	_, isCurrent := verification.LastDamage(ctx, in.member.node, resource)
	return isCurrent
}

func (in *Inventory) lastDamageInRegion(ctx context.Context, region string) (found time.Time, isCurrent bool) {
	return verification.LastDamage(ctx, in.member.node, jobs.Region+region)
}

// OnlyInRegion implements admin.Inventory.
func (in *Inventory) OnlyInRegion(ctx context.Context, region string, visit func(meta.Digest, int64) error) ([]string, error) {
	isOther := func(s listedStore) bool { return s.region != region }
	isInRegion := func(l replica.ListedLayer) bool { return l.IsExpectedIn(region) }
	warnings, err := in.listRemaining(ctx, isOther, in.hasBadLayers, isInRegion, func(l replica.ListedLayer) error {
		d, err := meta.ParseDigest(l.Digest)
		if err != nil {
			return err
		}
		return visit(d, l.Size)
	})
	warnings = append(warnings, in.neededByRegions(ctx, region)...)
	if err != nil || in.member.Regions == nil {
		return warnings, err
	}
	more, err := in.neededByBackups(ctx, region, visit)
	return append(warnings, more...), err
}

// VerifyOtherRegions implements admin.Inventory.
func (in *Inventory) VerifyOtherRegions(ctx context.Context, store *metav1.RegionStore) error {
	if last, found := in.verified.Load(store.GetId()); found && time.Since(last.(time.Time)) < verifiedFor {
		return nil
	}
	isOther := func(s listedStore) bool { return s.region != store.GetRegion() }
	always := func(context.Context, listedStore) bool { return true }
	isCopied := func(l replica.ListedLayer) bool { return l.IsExpectedIn(store.GetRegion()) && len(l.Regions) > 1 }
	warnings, err := in.listRemaining(ctx, isOther, always, isCopied, func(l replica.ListedLayer) error {
		return fmt.Errorf("no other store has an intact copy of layer %s", l.Digest)
	})
	if err == nil {
		in.verified.Store(store.GetId(), time.Now())
	}
	return withWarnings(err, warnings)
}

// neededByRegions returns warnings if deleting a region's bucket or directory would affect the store of another region.
func (in *Inventory) neededByRegions(ctx context.Context, region string) (warnings []string) {
	others := in.otherRegions(ctx, region)
	for _, other := range others {
		if marker := other.Storage.Marker; marker != nil && in.regionContains(ctx, region, *marker, "") {
			warnings = append(warnings, "the markers of region "+other.Name+" may be in this store: "+
				"do NOT delete it until storage.marker has moved")
		}
	}
	own, _ := in.cfg.Region(region)
	if !own.Storage.IsBucket() || !in.CanReadRegion(ctx, region) {
		return warnings
	}
	own.Storage.Marker = nil // It is not deleted with the bucket.
	if p, err := in.placeRegion(ctx, own.Storage, others); p.WithOtherStore == verification.Shared {
		warnings = append(warnings, "the store of another region is in the same bucket: do NOT delete the bucket")
	} else if err != nil {
		warnings = append(warnings, "the store of another region may be in the same bucket: "+err.Error())
	}
	return warnings
}

// PredecessorsInRegion implements admin.Inventory.
func (in *Inventory) PredecessorsInRegion(ctx context.Context, region string) (clusters []string) {
	archive, unknown := in.member.Backups.Archive, false
	if archive == nil || BackupsFollowLayers(in.cfg) {
		store := in.member.Stores.Regional[region]
		if store == nil {
			return nil
		}
		archive, unknown = store.Archive, !in.CanReadRegion(ctx, region)
	}
	system, _ := in.member.node.System() // Health checks report an unreadable state.
	for _, old := range meta.RestoreSources(system) {
		if unknown || mayHaveObjects(ctx, archive, backup.Prefix+old.GetClusterId()+"/") {
			clusters = append(clusters, old.GetClusterId())
		}
	}
	return clusters
}

// neededByBackups is the part of OnlyInRegion for the layers that no image uses any more.
func (in *Inventory) neededByBackups(ctx context.Context, region string, visit func(meta.Digest, int64) error) ([]string, error) {
	var warnings []string
	sizes, unknown, err := in.member.Regions.KeptOnlyIn(ctx, region)
	for _, size := range sizes {
		err = cmp.Or(err, visit("", size))
	}
	if n := int64(len(sizes)) + unknown; n > 0 {
		warnings = append(warnings, "older backups may need "+units.Count(n, "deleted layer")+" that no other usable store has: "+
			"if the store is intact, keep it in use until the leader has made the copies")
	}
	rows, readErr := readLocal(ctx, in.member.node, (*meta.View).AdoptedStores)
	for _, row := range rows {
		isInRegion := func(old config.OldStoreConfig) bool {
			return old.Name == row.Name && in.regionContains(ctx, region, old.Storage, "")
		}
		if row.Stay.Backup != "" && !row.IsGone && slices.ContainsFunc(in.cfg.Stores, isInRegion) {
			warnings = append(warnings, fmt.Sprintf("backup %s needs the imported store %s, which is in this store: "+
				"do NOT delete it until `pontoon import status` shows it as no longer needed", row.Stay.Backup, row.Name))
		}
	}
	return warnings, cmp.Or(err, readErr)
}

// CanReadRegion implements admin.Inventory.
func (in *Inventory) CanReadRegion(ctx context.Context, region string) bool {
	return slices.ContainsFunc(in.member.allStores(ctx), func(s listedStore) bool { return s.region == region && s.admit(ctx) == nil })
}

// CheckMigrated implements admin.Inventory.
func (in *Inventory) CheckMigrated(ctx context.Context, name string) error {
	servesPulls := func(s listedStore) bool { return s.role != succession.Replica }
	isInOldStore := func(l replica.ListedLayer) bool {
		algorithm, hex, _ := strings.Cut(l.Digest, ":")
		key := blobs.OldFolder + "blobs/" + algorithm + "/" + hex[:2] + "/" + hex + "/data"
		err := in.member.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
			_, err := v.Object(name, key)
			return err
		})
		return meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN
	}
	warnings, err := in.listRemaining(ctx, servesPulls, in.hasBadLayers, isInOldStore, func(l replica.ListedLayer) error {
		return fmt.Errorf("the migrated layer %s is missing or unreadable in the cluster's own storage: restore it there, "+
			"or run `pontoon gc verify --mark-lost` and push its images again from the old registry", l.Digest)
	})
	return withWarnings(err, warnings)
}

// CheckPrunable returns an error if a layer is in neither store. The replica may have it under a deleted key, and its older backups
// may be the last that can be restored completely.
func (in *Inventory) CheckPrunable(ctx context.Context) ([]string, error) {
	all := func(listedStore) bool { return true }
	isNotLost := func(l replica.ListedLayer) bool { return !l.Lost }
	warnings, err := in.listRemaining(ctx, all, in.hasBadLayers, isNotLost, func(l replica.ListedLayer) error {
		return fmt.Errorf("a readable copy of layer %s was found in neither store, so the replica's older data may be needed: "+
			"repair the primary store, push the layer's images again, or accept the loss with `pontoon gc verify --mark-lost`", l.Digest)
	})
	return warnings, withWarnings(err, warnings)
}

func withWarnings(err error, warnings []string) error {
	if err == nil || len(warnings) == 0 {
		return err
	}
	return fmt.Errorf("%w (%s)", err, strings.Join(warnings, "; "))
}

// ImportedInRegion implements admin.Inventory.
func (in *Inventory) ImportedInRegion(ctx context.Context, region string) (names []string, err error) {
	samples := map[string]string{} // a key of each imported store that needs a comparison
	err = in.member.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		rows, err := v.AdoptedStores()
		for _, row := range rows {
			served, _, err := v.ServedFrom(row.Name, "", 1)
			switch {
			case err != nil:
				return err
			case len(served) == 0 || row.IsGone:
			case slices.Contains(row.GetPlaces(), v.RegionStores().Named(region).GetLocation()):
				names = append(names, row.Name)
			default:
				samples[row.Name] = served[0].GetKey()
			}
		}
		return err
	})
	for _, old := range in.cfg.Stores {
		if key := samples[old.Name]; key != "" && in.regionContains(ctx, region, old.Storage, key) {
			names = append(names, old.Name)
		}
	}
	return names, err
}

// BackupsInRegion implements admin.Inventory.
func (in *Inventory) BackupsInRegion(ctx context.Context, region string) bool {
	location := in.cfg.BackupLocation()
	if !in.cfg.Backup.Enabled || !in.cfg.Backup.OwnLocation() || !in.regionContains(ctx, region, location, "") {
		return false
	}
	own, _ := in.cfg.Region(region)
	if !location.IsBucket() || own.Storage.SameBucket(location) {
		return true
	}
	alias, _ := own.Storage.AliasOf(location) // Several servers can have buckets of one name.
	return mayHaveBackups(ctx, alias)
}

// mayHaveBackups returns false only if a bucket responds, and has no backups under its root directory.
func mayHaveBackups(ctx context.Context, location config.StorageConfig) bool {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	b, err := bucket.Open(ctx, location.ForBucket())
	if err != nil {
		return true
	}
	defer func() { _ = b.Close() }() // Nothing was written.
	return mayHaveObjects(ctx, b.Archive, backup.Prefix)
}

func mayHaveObjects(ctx context.Context, archive blobs.Archive, prefix string) bool {
	for range archive.List(ctx, prefix, "") { //nolint:errcheck // an error has the same result as an object
		return true
	}
	return false
}

// regionContains reports whether deleting a region's bucket or directory would delete another location. Buckets of one name count
// as the same, unless a request for key shows otherwise. key is that of a layer in an imported store, or empty.
func (in *Inventory) regionContains(ctx context.Context, region string, old config.StorageConfig, key string) bool {
	own, configured := in.cfg.Region(region)
	switch {
	case !configured || own.Storage.IsBucket() != old.IsBucket():
		return false
	case !old.IsBucket():
		return containsDirectory(own.Storage.Filesystem.RootDirectory, old.Filesystem.RootDirectory)
	case own.Storage.SameBucket(old):
		return true
	}
	alias, otherRoot := own.Storage.AliasOf(old)
	if key == "" {
		return own.Storage.SameBucket(alias)
	}
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	if otherRoot {
		return mayHaveImported(ctx, alias, key)
	}
	_, err := in.member.Stores.Regional[region].bucket.Old.Stat(ctx, key) // One bucket can have several endpoints.
	return err == nil || (!errors.Is(err, blobs.ErrNotFound) && own.Storage.SameBucket(alias))
}

// mayHaveImported returns false only if a bucket responds, and lacks the key of an imported layer under its root directory.
func mayHaveImported(ctx context.Context, location config.StorageConfig, key string) bool {
	b, err := bucket.Open(ctx, location.ForBucket())
	if err != nil {
		return true
	}
	defer func() { _ = b.Close() }() // Nothing was written.
	_, err = b.Old.Stat(ctx, key)
	return !errors.Is(err, blobs.ErrNotFound)
}

// containsDirectory reports whether inner is outer or below it, also through links and second mounts.
func containsDirectory(outer, inner string) bool {
	want, _ := os.Stat(outer) // Destroyed directories are compared by name.
	if resolved, err := filepath.EvalSymlinks(inner); err == nil {
		inner = resolved
	}
	for ; inner != filepath.Dir(inner); inner = filepath.Dir(inner) {
		got, _ := os.Stat(inner)
		if inner == filepath.Clean(outer) || os.SameFile(want, got) {
			return true
		}
	}
	return false
}
