package server

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Plan is admin.Collector's.
func (f *collection) Plan(ctx context.Context, forgetEpochs []string, yield func(*adminv1.PlanCycleResponse) error) error {
	sum := &adminv1.PlanSum{Totals: map[string]*adminv1.PlanTotal{}}
	err := f.collector.Plan(ctx, gc.PlanOptions{Untagged: f.cfg.Untagged, ForgetEpochs: forgetEpochs}, func(i gc.Item) error {
		total := sum.Totals[string(i.What)]
		if total == nil {
			total = &adminv1.PlanTotal{}
			sum.Totals[string(i.What)] = total
		}
		total.Count++
		total.Bytes += i.Bytes
		return yield(&adminv1.PlanCycleResponse{Kind: &adminv1.PlanCycleResponse_Item{Item: &adminv1.PlanItem{
			Action: string(i.What), Digest: i.Digest.String(), Repository: i.Repository, Key: i.Key, Multipart: i.MultipartID, Bytes: i.Bytes, Reason: i.Reason,
		}}})
	})
	if err != nil {
		return err
	}
	if sum.Problem = f.other(); sum.Problem == "" {
		mark, err := f.mark.Look(ctx)
		if err != nil {
			return fmt.Errorf("read the ownership marker: %w", err)
		}
		sum.Problem = mark.Problem()
	}
	return yield(&adminv1.PlanCycleResponse{Kind: &adminv1.PlanCycleResponse_Sum{Sum: sum}})
}

// Verify is admin.Collector's.
func (f *collection) Verify(ctx context.Context, markLost bool, by *metav1.Envelope, yield func(*adminv1.VerifyStoreResponse) error) error {
	if err := f.inRightStore(ctx, "verify"); err != nil { // it would call every layer missing
		return err
	}
	if markLost {
		if err := f.owned(ctx); err != nil { // a wrong bucket lacks every layer, and none of them is lost (BLOB-7)
			return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_STORE, "cannot mark layers of this store as lost: %s", err)
		}
		f.log.Warn("an operator is marking layers that are missing from the store as lost", "by", by.GetActor().GetName())
	}
	sum, err := f.verify(ctx, markLost, yield)
	if err != nil {
		return err
	}
	found, err := f.store.inspect(ctx, f.cfg.Uploads)
	if err != nil {
		return fmt.Errorf("inspect the bucket: %w", err)
	}
	return yield(&adminv1.VerifyStoreResponse{Kind: &adminv1.VerifyStoreResponse_Sum{Sum: &adminv1.VerifySum{
		Index: sum.Index, Manifests: sum.Manifests, References: sum.References, Blobs: sum.Blobs, Keys: sum.Keys,
		Differences: sum.Differences, MarkedLost: sum.MarkedLost, UnneededKeys: sum.UnneededKeys, UnneededBytes: sum.UnneededBytes,
		OrphanKeys: sum.OrphanKeys, OrphanBytes: sum.OrphanBytes, Findings: findingsOf(found),
	}}})
}

// inRightStore refuses what an operator asks for while this node has another store than the cluster. It looks anew: the
// operator may just have mounted it.
func (f *collection) inRightStore(ctx context.Context, verb string) error {
	if f.same == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	if err := f.same.Look(ctx); err != nil {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "%s: cannot check that this node uses the cluster's store: %s", verb, err)
	}
	if other := f.other(); other != "" {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "%s: %s", verb, other)
	}
	return nil
}

// verified is a sum, and how many layers are missing that are not marked lost yet, or were not before.
type verified struct {
	gc.Verified
	missing int64
}

func (f *collection) verify(ctx context.Context, markLost bool, yield func(*adminv1.VerifyStoreResponse) error) (out verified, err error) {
	err = yield(&adminv1.VerifyStoreResponse{Kind: &adminv1.VerifyStoreResponse_Progress{Progress: &adminv1.VerifyProgress{
		Step: "recomputing references and listing the store"}}})
	if err != nil {
		return out, err
	}
	out.Verified, err = f.collector.Verify(ctx, gc.VerifyOptions{Folder: f.scratch, MarkLost: markLost}, func(d gc.Difference) error {
		if d.Kind == gc.Missing {
			out.missing++
		}
		return yield(&adminv1.VerifyStoreResponse{Kind: &adminv1.VerifyStoreResponse_Difference{Difference: &adminv1.Difference{
			Kind: string(d.Kind), Repository: d.Repository, Manifest: d.Manifest.String(), Blob: d.Blob.String(), Key: d.Key, Text: d.Detail,
		}}})
	})
	return out, err
}

// Adopt is admin.Collector's; see adoption.
func (f *collection) Adopt(ctx context.Context, req *adminv1.AdoptStoreRequest, by *metav1.Envelope, yield func(*adminv1.VerifyStoreResponse) error) (*adminv1.Adoption, error) {
	if unmade, err := f.mayAdopt(ctx, req); err != nil || unmade {
		return &adminv1.Adoption{Search: true}, err
	}
	system, err := f.system(ctx)
	if err != nil {
		return nil, err
	}
	a, err := f.mark.JudgeAdoption(ctx, req.GetFrom(), system.GetRestored())
	if err != nil {
		return nil, err
	}
	out := &adminv1.Adoption{Needless: a.Needless, Search: a.Search}
	if !a.Seen.Missing {
		out.Before = markOf(a.Seen)
		out.After = out.Before
	}
	if a.Needless || req.GetDryRun() {
		return out, nil
	}
	f.log.Warn("an operator is taking ownership of the store", "by", by.GetActor().GetName(), "from", a.From, "search", a.Search)
	if a.Search {
		sum, err := f.verify(ctx, req.GetAcceptMissing(), yield)
		if err != nil {
			return nil, err
		}
		if sum.missing > 0 && !req.GetAcceptMissing() {
			return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_BLOB, "take ownership: %d layers that this cluster needs are not in the store; "+
				"if this is the right store, use --accept-missing to mark them as lost", sum.missing)
		}
		out.Lost = sum.MarkedLost
	}
	floor, err := f.sweptFloor(ctx)
	if err != nil {
		return nil, err
	}
	taken, err := f.mark.Adopt(ctx, a, floor)
	if err != nil {
		return nil, err
	}
	out.After = markOf(taken)
	if f.same != nil {
		if err := f.same.Look(ctx); err != nil {
			f.log.Info("took ownership of the store, but it is not responding now", "error", err)
		}
	}
	return out, nil
}

// mayAdopt refuses to adopt a store that is not the one that the layers are in. Only where no node has that one any more may
// an operator say that this one takes its place. unmade: its directory is to be made for that, and a preview makes none.
func (f *collection) mayAdopt(ctx context.Context, req *adminv1.AdoptStoreRequest) (unmade bool, err error) {
	err = f.inRightStore(ctx, "take ownership")
	if !req.GetNewStore() || meta.KindOf(err) != metav1.Kind_KIND_PRECONDITION || !f.same.Alone() {
		return false, err
	}
	req.AcceptMissing = true
	if f.store.follow == nil {
		return false, nil
	}
	if _, err := f.store.follow(); err == nil || req.GetDryRun() {
		return err != nil, nil
	}
	if err := f.store.make(); err != nil {
		return false, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "take ownership: %s", err)
	}
	return false, nil
}

// sweptFloor is the highest index whose condemned keys this cluster may have deleted itself: with a backup those below
// what it protects (GC-6), else any.
func (f *collection) sweptFloor(ctx context.Context) (floor uint64, err error) {
	err = f.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		oldest, kept, err := v.OldestRestorable()
		if floor = v.Index(); kept {
			floor = min(floor, max(oldest, 1)-1)
		}
		return err
	})
	return floor, err
}

// holds is admin.Config.Holds: what keeps bytes that no tag needs, and what frees them.
func (f *collection) holds(ctx context.Context, into *adminv1.GetCollectionResponse) error {
	all, partial, err := f.collector.Holds(ctx)
	if err != nil {
		return fmt.Errorf("measure retained storage: %w", err)
	}
	into.HoldsPartial = partial
	for _, h := range all {
		one := &adminv1.Hold{By: string(h.By), Count: h.Count, Bytes: h.Bytes, Way: f.wayOf(h.By)}
		if h.ToTrash {
			one.Way += "; restorable images then remain in the trash (trash.keep)"
		}
		if !h.Until.IsZero() {
			one.Until = timestamppb.New(h.Until)
		}
		into.Holds = append(into.Holds, one)
	}
	return nil
}

// wayOf says what frees what a holder keeps.
func (f *collection) wayOf(by gc.Holder) string {
	switch by {
	case gc.HeldUntagged:
		if f.cfg.Untagged {
			return "deleted by garbage collection after gc.grace (gc.untagged)"
		}
		return "delete them with `pontoon manifest delete`, or set gc.untagged: true to delete all of them"
	case gc.HeldTrash:
		return "collected after trash.keep, or after `pontoon trash empty`"
	case gc.HeldGrace:
		return "collected by the next cycle after gc.grace"
	case gc.HeldUpload:
		return "freed when the clients finish, or after gc.uploads without activity"
	case gc.HeldDelay:
		return "deleted by the next cycle after gc.delay"
	case gc.HeldBackup:
		return "freed when the backups expire (backup.keep, backup.keepfor), or sooner with `pontoon gc run --expire-backups-before TIME`"
	case gc.HeldEpoch:
		return "run `pontoon gc take-ownership --delete-epoch EPOCH` if that cluster is permanently gone"
	case gc.HeldSnapshot:
		return "backup.keep and backup.keepfor set how many are kept"
	}
	return ""
}
