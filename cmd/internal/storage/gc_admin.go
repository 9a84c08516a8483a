package storage

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Plan implements admin.Collector.
func (g *Collector) Plan(ctx context.Context, forgetEpochs []string, yield func(*adminv1.PlanCycleResponse) error) error {
	sum := &adminv1.PlanSum{Totals: map[string]*adminv1.PlanTotal{}}
	err := g.collector.Plan(ctx, gc.PlanOptions{Untagged: g.cfg.Untagged, ForgetEpochs: forgetEpochs}, func(i gc.Item) error {
		total := sum.Totals[string(i.What)]
		if total == nil {
			total = &adminv1.PlanTotal{}
			sum.Totals[string(i.What)] = total
		}
		total.Count++
		total.Bytes += i.Bytes
		return yield(&adminv1.PlanCycleResponse{Kind: &adminv1.PlanCycleResponse_Item{Item: &adminv1.PlanItem{
			Action:     string(i.What),
			Digest:     i.Digest.String(),
			Repository: i.Repository,
			Key:        i.Key,
			Multipart:  i.MultipartID,
			Bytes:      i.Bytes,
			Reason:     i.Reason,
		}}})
	})
	if err != nil {
		return err
	}
	sum.Problem = g.owner.wrongStoreReason()
	if sum.Problem == "" {
		mark, err := g.owner.mark.Look(ctx)
		if err != nil {
			return fmt.Errorf("read the ownership marker: %w", err)
		}
		sum.Problem = mark.Problem()
	}
	return yield(&adminv1.PlanCycleResponse{Kind: &adminv1.PlanCycleResponse_Sum{Sum: sum}})
}

// CheckRelease rejects a release while deletions are postponed. Cycles list no leftovers then, so the operator has not seen them.
func (g *Collector) CheckRelease(ctx context.Context) error {
	err := g.owner.pause.RequireDelete(ctx, "", succession.Leftovers)
	if errors.Is(err, gc.ErrPostponed) {
		return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CYCLE, "cannot delete leftovers: %s; see `pontoon status`", err)
	}
	return err
}

// Verify implements admin.Collector.
func (g *Collector) Verify(
	ctx context.Context, markLost bool, by *metav1.Envelope, yield func(*adminv1.VerifyStoreResponse) error,
) error {
	// In the wrong store, every layer would be reported missing. An unusable regional store is reported as unchecked instead.
	stores := g.member.RegionalStores(ctx)
	usesHome := len(stores) == 0 || stores[0].Region == g.member.Regions.Home()
	if usesHome {
		if err := g.owner.requireClusterStore(ctx, "verify"); err != nil {
			return err
		}
	}
	if markLost {
		if err := g.owner.checkCanMarkLost(ctx); err != nil { // layers missing from another cluster's bucket are not lost (BLOB-7)
			return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_STORE, "cannot mark layers of this store as lost: %s", err)
		}
		g.log.Warn("an operator is marking layers that are missing from the store as lost", "by", by.GetActor().GetName())
	}
	sum, err := g.verify(ctx, markLost, yield)
	if err != nil {
		return err
	}
	findings, err := g.member.allStores(ctx)[0].store.inspect(ctx, g.cfg.Uploads)
	if err != nil {
		return fmt.Errorf("inspect the bucket: %w", err)
	}
	return yield(&adminv1.VerifyStoreResponse{Kind: &adminv1.VerifyStoreResponse_Sum{Sum: &adminv1.VerifySum{
		Index: sum.Index, Manifests: sum.Manifests, References: sum.References, Blobs: sum.Blobs, Keys: sum.Keys,
		Differences: sum.Differences, MarkedLost: sum.MarkedLost, UnneededKeys: sum.UnneededKeys, UnneededBytes: sum.UnneededBytes,
		OrphanKeys: sum.OrphanKeys, OrphanBytes: sum.OrphanBytes, Findings: findingsToProto(findings),
	}}})
}

// verifyResult is the summary of a verification, with the number of missing layers that were not already marked as lost.
type verifyResult struct {
	gc.Verified
	missing int64
}

func (g *Collector) verify(
	ctx context.Context, markLost bool, yield func(*adminv1.VerifyStoreResponse) error,
) (out verifyResult, err error) {
	err = yield(&adminv1.VerifyStoreResponse{Kind: &adminv1.VerifyStoreResponse_Progress{Progress: &adminv1.VerifyProgress{
		Step: "recomputing references and listing the store"}}})
	if err != nil {
		return out, err
	}
	out.Verified, err = g.collector.Verify(ctx, gc.VerifyOptions{Folder: g.scratch, MarkLost: markLost}, func(d gc.Difference) error {
		if d.Kind == gc.Missing {
			out.missing++
		}
		return yield(&adminv1.VerifyStoreResponse{Kind: &adminv1.VerifyStoreResponse_Difference{Difference: &adminv1.Difference{
			Kind:       string(d.Kind),
			Repository: d.Repository,
			Manifest:   d.Manifest.String(),
			Blob:       d.Blob.String(),
			Key:        d.Key,
			Text:       d.Detail,
		}}})
	})
	return out, err
}

// Adopt implements admin.Collector. It takes ownership of the store; owner.Adoption describes the steps.
func (g *Collector) Adopt(
	ctx context.Context, req *adminv1.AdoptStoreRequest, by *metav1.Envelope, yield func(*adminv1.VerifyStoreResponse) error,
) (*adminv1.Adoption, error) {
	if req.GetNewStore() && len(g.owner.regions(ctx)) > 0 {
		return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE,
			"take ownership: the cluster has a store in each region: to replace one, see `pontoon region declare-lost --help`")
	}
	canRefill, err := g.canRefill(ctx)
	if err != nil {
		return nil, err
	}
	// With a replica, missing layers are not marked as lost, so that pulls continue during the refill.
	refill := canRefill && (req.GetNewStore() || req.GetAcceptMissing())
	if dirMissing, err := g.prepareTakeOwnership(ctx, req); err != nil || dirMissing {
		return &adminv1.Adoption{Search: !refill, Refill: refill}, err
	}
	system, err := g.owner.system(ctx)
	if err != nil {
		return nil, err
	}
	adoption, err := g.owner.mark.JudgeAdoption(ctx, req.GetFrom(), system.GetRestored())
	if err != nil {
		return nil, err
	}
	if adoption.Seen.Missing {
		if err := replica.CheckAbandoned(ctx, g.member.Stores.primaryObjects(), system); err != nil {
			return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "take ownership: %s", err)
		}
	}
	if identity := g.owner.storeIdentity; identity != nil && identity.Alone() { // A copy of the store has the cluster's marker.
		isFollower := g.member.node.LeaderID() != g.member.node.ID()
		if isFollower && refill && adoption.Needless { // Only the leader's next head makes the other nodes accept the copy.
			return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE,
				"take ownership: the store is a copy: run this command on the leader, which `pontoon status` shows")
		}
		adoption.Needless, adoption.Search = false, true
	}
	out := &adminv1.Adoption{Needless: adoption.Needless, Search: adoption.Search && !refill, Refill: refill}
	if !adoption.Seen.Missing {
		out.Before = markToProto(adoption.Seen)
		out.After = out.Before
	}
	if req.GetDryRun() {
		return out, nil
	}
	if !adoption.Needless {
		if err := g.takeOwnership(ctx, adoption, req.GetAcceptMissing(), canRefill, by, out, yield); err != nil {
			return nil, err
		}
	}
	if err := g.member.takeOtherStores(ctx); err != nil {
		return nil, err
	}
	if refill || (req.GetNewStore() && !adoption.Needless) {
		return out, g.restock(ctx, by, refill)
	}
	return out, nil
}

// takeOwnership searches for missing layers if out.Search is set, writes the marker, and completes out.
func (g *Collector) takeOwnership(ctx context.Context, adoption owner.Adoption, acceptMissing, canRefill bool, by *metav1.Envelope,
	out *adminv1.Adoption, yield func(*adminv1.VerifyStoreResponse) error,
) error {
	g.log.Warn("an operator is taking ownership of the store",
		"by", by.GetActor().GetName(), "from", adoption.From, "search", out.GetSearch())
	if out.GetSearch() {
		sum, err := g.verify(ctx, acceptMissing, yield)
		if err != nil {
			return err
		}
		if sum.missing > 0 && !acceptMissing {
			effect := "mark them as lost"
			if canRefill {
				effect = "copy them from the replica"
			}
			return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_BLOB,
				"take ownership: %d layers that this cluster needs are not in the store; "+
					"if this is the right store, accept the missing layers to %s", sum.missing, effect).See("accept_missing")
		}
		out.Lost = sum.MarkedLost
	}
	sweptIndex, err := g.owner.maxSweptIndex(ctx)
	if err != nil {
		return err
	}
	newMark, err := g.owner.mark.Adopt(ctx, adoption, sweptIndex)
	if err != nil {
		return err
	}
	out.After = markToProto(newMark)
	if g.owner.storeIdentity != nil {
		g.owner.storeIdentity.AcceptCopy()
		if err := g.owner.storeIdentity.Look(ctx); err != nil {
			g.log.Info("took ownership of the store, but it is not responding now", "error", err)
		}
	}
	return nil
}

// prepareTakeOwnership rejects taking ownership of a store that does not hold the cluster's layers. The exception is a
// request for a new store when no other node has the old one. In that case it sets req.AcceptMissing and creates the
// storage directory if it is missing. A dry run creates nothing, and reports a missing directory in dirMissing.
func (g *Collector) prepareTakeOwnership(ctx context.Context, req *adminv1.AdoptStoreRequest) (dirMissing bool, err error) {
	if recognized, err := g.member.lacksOnlyMarkers(ctx); recognized || err != nil {
		return false, err
	}
	err = g.owner.requireClusterStore(ctx, "take ownership")
	if !req.GetNewStore() || meta.KindOf(err) != metav1.Kind_KIND_PRECONDITION || !g.owner.storeIdentity.Alone() {
		return false, err
	}
	req.AcceptMissing = true
	store := g.member.Stores.Primary()
	if store.directory == nil {
		return false, nil
	}
	if _, err := store.directory.Follow(); err == nil || req.GetDryRun() {
		return err != nil, nil
	}
	if err := store.directory.Make(); err != nil {
		return false, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "take ownership: %s", err)
	}
	return false, nil
}

// Holds implements admin.Config.Holds. It reports what retains storage that no tag needs, and how to free it.
func (g *Collector) Holds(ctx context.Context, into *adminv1.GetCollectionResponse) error {
	all, partial, err := g.collector.Holds(ctx)
	if err != nil {
		return fmt.Errorf("measure retained storage: %w", err)
	}
	into.HoldsPartial = partial
	for _, h := range all {
		hold := &adminv1.Hold{By: string(h.By), Count: h.Count, Bytes: h.Bytes, Way: g.howToFree(h.By)}
		if h.ToTrash {
			hold.Way += "; restorable images then remain in the trash (trash.keep)"
		}
		if !h.Until.IsZero() {
			hold.Until = timestamppb.New(h.Until)
		}
		into.Holds = append(into.Holds, hold)
	}
	return nil
}

// howToFree tells an operator how to free the storage that holder retains.
func (g *Collector) howToFree(holder gc.Holder) string {
	switch holder {
	case gc.HeldUntagged:
		if g.cfg.Untagged {
			return "deleted by garbage collection after gc.grace (gc.untagged)"
		}
		return "pin the images that you deploy by digest, then run `pontoon manifest prune '**' --dry-run` or add a retention rule; " +
			"for images that never had a tag, use `pontoon manifest delete` or gc.untagged"
	case gc.HeldTrash:
		return "collected after trash.keep, or after `pontoon trash empty`"
	case gc.HeldGrace:
		return "collected by the next cycle after gc.grace"
	case gc.HeldUpload:
		return "freed when the clients finish, or after gc.uploads without activity"
	case gc.HeldDelay:
		return "deleted by the next cycle after gc.delay"
	case gc.HeldBackup:
		return "freed when the backups expire (backup.keep, backup.keepfor), " +
			"or sooner with `pontoon gc run --expire-backups-before TIME`; a held backup never expires"
	case gc.HeldEpoch:
		return "run `pontoon gc take-ownership --delete-epoch EPOCH` if that cluster is permanently gone"
	case gc.HeldLeftover:
		return gc.LeftoverAdvice
	case gc.HeldSnapshot:
		return "backup.keep and backup.keepfor set how many are kept"
	}
	return ""
}

// restock starts to replace what a store has lost, after this cluster has taken ownership. It requests a full backup, because
// the earlier ones may be gone. With refill, it also requests a pass of the scrub, which copies the missing layers from the replica.
func (g *Collector) restock(ctx context.Context, by *metav1.Envelope, refill bool) error {
	if refill {
		request := &metav1.Command{Envelope: proto.CloneOf(by), Kind: &metav1.Command_RequestScrub{RequestScrub: &metav1.RequestScrub{}}}
		if _, err := g.ledger.Propose(ctx, request); err != nil {
			return fmt.Errorf("took ownership, but could not start the refill: run `pontoon gc take-ownership --new-store` again: %w", err)
		}
	}
	if g.member.Backups.Archive == nil {
		return nil
	}
	if _, err := g.member.Backups.Request(ctx, by, false); err != nil {
		return fmt.Errorf("took ownership, but could not request a backup: run `pontoon backup save`: %w", err)
	}
	return nil
}

// canRefill reports whether missing layers can be copied from a replica.
func (g *Collector) canRefill(ctx context.Context) (ok bool, err error) {
	err = g.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		row, err := v.Replica()
		ok = row != nil && g.member.Stores.HasReplica()
		return err
	})
	return ok, err
}
