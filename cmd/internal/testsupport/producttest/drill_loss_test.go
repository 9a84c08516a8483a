package producttest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// repairTime is how long a drill waits for a promise while the product repairs the damage.
const repairTime = 30 * time.Second

// lose inflicts a loss as soon as the product promises to survive it, recovers, and checks the content.
func (d *drill) lose(ctx context.Context, op model.Op) error {
	if err := d.verify(ctx, op); err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	kind := d.layout + "/" + op.Mode
	promised, err := d.isPromised(ctx, op)
	if !promised {
		d.withheld[kind]++
	}
	for end := time.Now().Add(repairTime); err == nil && !promised && time.Now().Before(end); {
		time.Sleep(time.Second)
		promised, err = d.isPromised(ctx, op)
	}
	if op.Mode == "remove-region" {
		d.complete = false
		if err == nil && !promised && differentCopies.MatchString(fmt.Sprint(d.jobProblems(ctx))) {
			if err := d.awaitRemoval(ctx); err != nil {
				return err
			}
			promised = true
		}
		res, listErr := d.regions().ListRegions(ctx, &adminv1.ListRegionsRequest{})
		if listErr != nil || slices.ContainsFunc(res.GetStores(), func(s *adminv1.RegionStore) bool { return s.GetState() == "draining" }) {
			return errors.Join(fmt.Errorf("an accepted removal has not finished: %v", res), listErr, d.jobProblems(ctx))
		}
	}
	if err != nil || !promised {
		return err
	}
	if len(d.damages) > 0 && len(d.images) > 0 {
		d.inflicted[kind]++
	}
	d.complete = false
	if err := d.inflict(ctx, op); err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	return d.checkContent(ctx)
}

// jobProblems returns the problems in the status, which explain a failure.
func (d *drill) jobProblems(ctx context.Context) error {
	status, err := site.API(d.client, adminv1connect.NewStatusServiceClient).GetStatus(ctx, &adminv1.GetStatusRequest{})
	for _, job := range status.GetJobs() {
		if len(job.GetProblems()) > 0 {
			err = errors.Join(err, errors.New(job.String()))
		}
	}
	return err
}

// verify runs `pontoon storage verify`. A preview must find damage without it, unless only reading a file shows the damage.
func (d *drill) verify(ctx context.Context, op model.Op) error {
	isPreview := op.Mode == "declare-lost" || op.Mode == "remove-region"
	if isPreview && !slices.Contains(d.damages, "corrupt") {
		return nil
	}
	api := site.API(d.client, adminv1connect.NewProtectionServiceClient)
	_, err := receive(api.VerifyProtection(ctx, &adminv1.VerifyProtectionRequest{}))
	return err
}

// isPromised reports whether the product says that a loss would destroy nothing. A rejected command is no promise.
func (d *drill) isPromised(ctx context.Context, op model.Op) (bool, error) {
	switch op.Mode {
	case "declare-lost":
		res, err := d.regions().DeclareRegionLost(ctx, &adminv1.DeclareRegionLostRequest{Region: op.Name, DryRun: true})
		return err == nil && res.GetImpact().GetLayers() == 0, unlessRefused(err)
	case "remove-region":
		return d.removeRegion(ctx, op.Name)
	case "prune-replica":
		_, err := site.API(d.client, adminv1connect.NewReplicaServiceClient).PruneReplica(ctx, &adminv1.PruneReplicaRequest{})
		if err != nil {
			return false, unlessRefused(err)
		}
		return d.survives(ctx, "site")
	}
	return d.survives(ctx, op.Mode)
}

func unlessRefused(err error) error {
	if outcomeOf(err) == model.Refused {
		return nil
	}
	return err
}

// survives reports whether the status promises that a kind of loss spares everything that was observed.
func (d *drill) survives(ctx context.Context, kind string) (bool, error) {
	status, err := site.API(d.client, adminv1connect.NewStatusServiceClient).GetStatus(ctx, &adminv1.GetStatusRequest{})
	return slices.ContainsFunc(status.GetProtection().GetLosses(), func(l *adminv1.Loss) bool {
		return l.GetKind() == kind && l.GetSurvivable() && l.GetAtRisk().AsDuration() < time.Since(d.observed)
	}), err
}

// removeRegion starts a removal unless it has begun, and reports whether it has finished. The guide then deletes the store.
func (d *drill) removeRegion(ctx context.Context, region string) (bool, error) {
	res, err := d.regions().ListRegions(ctx, &adminv1.ListRegionsRequest{})
	for _, s := range res.GetStores() {
		switch {
		case s.GetRegion() != region, s.GetState() == "draining":
		case s.GetState() == "not added":
			return true, nil
		default:
			err = startRegionRemoval(ctx, d.regions(), region)
		}
	}
	return false, unlessRefused(err)
}

// inflict destroys data, and follows the manual's procedure for that loss.
func (d *drill) inflict(ctx context.Context, op model.Op) error {
	for name, dir := range d.stores {
		if !d.isLost(op, name) {
			continue
		}
		if err := emptyDir(dir); err != nil {
			return err
		}
	}
	switch op.Mode {
	case "remove-region":
		return nil
	case "regional_store", "declare-lost":
		if err := d.command(ctx, "region declare-lost --yes --accept-loss "+op.Name); err != nil {
			return err
		}
		time.Sleep(model.FillTime)
		return nil
	case "bucket":
		if err := d.command(ctx, "gc take-ownership --new-store --yes"); err != nil {
			return err
		}
		return d.repairLayers(ctx)
	case "site", "prune-replica":
		primary := d.stores[model.ReplicaStore]
		d.stores[model.HomeRegion], d.stores[model.ReplicaStore] = primary, primary+"-next"
		d.site.Set("storage.filesystem.rootdirectory", primary)
		d.site.Set("replica.filesystem.rootdirectory", d.stores[model.ReplicaStore])
		if err := emptyDir(d.stores[model.ReplicaStore]); err != nil {
			return err
		}
	}
	if err := d.site.Restore(ctx, ""); err != nil {
		return err
	}
	if d.layout != model.WithRegions || !slices.Contains(d.damages, "corrupt") {
		return nil
	}
	// A restore copies only missing layers. The last steps of admin/backup.md repair those that were still corrupt at the loss.
	if err := d.prepare(ctx); err != nil {
		return err
	}
	return d.repairLayers(ctx)
}

// repairLayers runs a scrub. No promise covers unreferenced layers, so it accepts damage that garbage collection ends at once.
func (d *drill) repairLayers(ctx context.Context) error {
	err := d.command(ctx, "storage scrub --wait")
	if err == nil || !strings.Contains(err.Error(), "damage remains") {
		return err
	}
	status, statusErr := d.getStorage(ctx)
	isUsed := func(l *adminv1.DamagedLayer) bool { return len(l.GetImages()) > 0 }
	if statusErr != nil || slices.ContainsFunc(status.GetScrub().GetDamaged(), isUsed) {
		return errors.Join(err, statusErr)
	}
	if err := d.command(ctx, "gc run --wait"); err != nil {
		return err
	}
	return d.command(ctx, "storage scrub --wait")
}

// isLost reports whether a loss destroys a store.
func (d *drill) isLost(op model.Op, store string) bool {
	onDataDisk := func(name string) bool { return d.oneDisk && (name == model.HomeRegion || name == model.ReplicaStore) }
	diskIsLost := op.Mode == "disks" || onDataDisk(op.Name)
	return store == op.Name || (diskIsLost && onDataDisk(store))
}
