package gc

import (
	"context"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
)

// What is the action that a cycle would take on an Item.
type What string

// The actions of a cycle.
const (
	// DeleteManifest deletes an untagged manifest. This starts the grace period of its blobs, so a later cycle deletes
	// them.
	DeleteManifest What = "delete-manifest"
	// CondemnBlob removes a blob from the metadata and marks its key for deletion.
	CondemnBlob What = "condemn-blob"
	// DeleteKey deletes a key that is marked for deletion and due.
	DeleteKey What = "delete-key"
	// KeepKey keeps a key that is marked for deletion but may not be deleted yet.
	KeepKey What = "keep-key"
	// DeleteOrphan deletes an object that the metadata does not record.
	DeleteOrphan What = "delete-orphan"
	// AbortMultipart aborts a multipart upload that can no longer be completed.
	AbortMultipart What = "abort-multipart"
	// KeepLeftover keeps an orphaned object or multipart upload that another copy of the cluster may need.
	KeepLeftover What = "keep-leftover"
)

// Item is one action that a cycle would take. Only the fields that apply to the action are set.
type Item struct {
	What        What
	Repository  string
	Digest      meta.Digest
	Key         string
	MultipartID string
	Bytes       int64
	// Reason is a human-readable explanation.
	Reason string
}

// PlanOptions are the options of the cycle to be planned.
type PlanOptions struct {
	// Untagged has the same meaning as Config.Untagged.
	Untagged bool
	// ForgetEpochs lists other clusters' epochs whose orphans are deleted too, as in the RequestCycle command.
	ForgetEpochs []string
}

// Plan performs a dry run: it calls report, in order, for each action that a cycle would take now, and changes nothing.
// It uses the same queries and decisions as a cycle, in limited steps, so it may or may not see concurrent pushes and
// deletes. It does not check the ownership of the store. Plan runs on any node and stops when report returns an error.
func (c *Collector) Plan(ctx context.Context, o PlanOptions, report func(Item) error) error {
	p := &planner{Collector: c, report: report, rhythm: newRhythm()}
	if o.Untagged {
		if err := p.planUntagged(ctx); err != nil {
			return fmt.Errorf("plan untagged manifests: %w", err)
		}
	}
	if err := p.planBlobs(ctx); err != nil {
		return fmt.Errorf("plan blobs: %w", err)
	}
	if err := p.planKeys(ctx); err != nil {
		return fmt.Errorf("plan keys marked for deletion: %w", err)
	}
	if err := p.planDecommissioned(ctx); err != nil {
		return fmt.Errorf("plan imported stores: %w", err)
	}
	epochs, err := c.epochs(ctx, o.ForgetEpochs)
	if err != nil {
		return fmt.Errorf("plan orphans: %w", err)
	}
	for _, store := range c.perStore(ctx) {
		if store.region.Err != nil { // A cycle would skip it too.
			continue
		}
		p.Collector = store
		for _, epoch := range epochs {
			if err := p.planOrphans(ctx, epoch); err != nil {
				return fmt.Errorf("%s of epoch %s: %w", p.inRegion("plan orphans"), epoch, err)
			}
		}
		if err := p.planTestObjects(ctx); err != nil {
			return fmt.Errorf("%s: %w", p.inRegion("plan test objects"), err)
		}
	}
	return nil
}

// planner is the state of one call of Plan.
type planner struct {
	*Collector
	report func(Item) error
	rhythm pace.Rhythm
}

func (p *planner) pause(ctx context.Context) error { return p.rhythm.Rest(ctx) }

func (p *planner) planUntagged(ctx context.Context) error {
	var pushes activePushes
	for at, done := (meta.UntaggedCursor{}), false; !done; {
		found, next, isLast, err := p.findUntagged(ctx, at, &pushes)
		if err != nil {
			return err
		}
		for _, m := range found {
			item := Item{What: DeleteManifest, Repository: m.Repository, Digest: m.Digest, Bytes: m.GetSize(), Reason: m.Why.String()}
			if m.Held {
				item.Reason += "; the manifest and its layers stay in the trash until they expire"
			}
			if err := p.report(item); err != nil {
				return err
			}
		}
		at, done = next, isLast
	}
	return nil
}

func (p *planner) planBlobs(ctx context.Context) error {
	var pushes activePushes
	for at, done := meta.Digest(""), false; !done; {
		found, next, isLast, _, err := p.findUnneeded(ctx, at, &pushes)
		if err != nil {
			return err
		}
		for _, b := range found {
			item := Item{What: CondemnBlob, Digest: b.Digest, Key: b.GetKey(), Bytes: b.GetSize(), Reason: b.Why.String()}
			if err := p.report(item); err != nil {
				return err
			}
		}
		at, done = next, isLast
	}
	return nil
}

func (p *planner) planKeys(ctx context.Context) error {
	for at, done := "", false; !done; {
		page, err := p.findCondemned(ctx, at)
		if err != nil {
			return err
		}
		for _, row := range page.rows {
			item := Item{What: KeepKey, Key: row.Key, Bytes: row.GetSize(), Reason: keepReason(row.Stay, page.clock)}
			switch {
			case page.foreign.has(row.Key):
				item.Reason = "it is under another cluster's epoch, which is kept unless you run `pontoon gc take-ownership --delete-epoch`"
			case row.Stay.Leftover:
				item.What, item.Reason = KeepLeftover, "its upload was open at a restart or a change of leader, and was abandoned"
			case row.Stay.IsDue():
				item.What = DeleteKey
				item.Reason = fmt.Sprintf("marked for deletion at index %d; the deletion delay has passed and no backup needs it",
					row.GetIndex())
			}
			if err := p.report(item); err != nil {
				return err
			}
		}
		at, done = page.next, page.done
	}
	return nil
}

// keepReason explains why a key marked for deletion is not yet due.
func keepReason(s meta.Stay, clock int64) string {
	reason := ""
	if s.Backup != "" {
		reason = "backup " + s.Backup + " needs it"
	}
	if s.Until != 0 {
		if reason != "" {
			reason += ", and "
		}
		reason += fmt.Sprintf("the deletion delay ends in %v", time.Duration(s.Until-clock).Round(time.Second))
	}
	return reason
}

func (p *planner) planOrphans(ctx context.Context, epoch string) error {
	err := forEachPage(ctx, p.limits.page, p.listObjects(epoch, ""), func(listed []blobs.Object) error {
		orphans, leftovers, err := findOrphans(ctx, p.Collector, p.view, epoch, listed, objectEntry)
		if err != nil {
			return err
		}
		for _, o := range leftovers {
			if err := p.report(Item{What: KeepLeftover, Key: o.Key, Bytes: o.Size, Reason: p.orphanReason(o.Modified)}); err != nil {
				return err
			}
		}
		for _, o := range orphans {
			item := Item{What: DeleteOrphan, Key: o.Key, Bytes: o.Size, Reason: p.orphanReason(o.Modified)}
			if err := p.report(item); err != nil {
				return err
			}
		}
		return p.pause(ctx)
	})
	if err != nil {
		return err
	}
	return forEachPage(ctx, p.limits.page, p.listMultiparts(epoch), func(listed []blobs.Multipart) error {
		orphans, leftovers, err := findOrphans(ctx, p.Collector, p.view, epoch, listed, multipartEntry)
		if err != nil {
			return err
		}
		for _, m := range leftovers {
			if err := p.report(Item{What: KeepLeftover, Key: m.Key, MultipartID: m.ID, Reason: p.orphanReason(m.Initiated)}); err != nil {
				return err
			}
		}
		for _, m := range orphans {
			item := Item{What: AbortMultipart, Key: m.Key, MultipartID: m.ID, Reason: p.orphanReason(m.Initiated)}
			if err := p.report(item); err != nil {
				return err
			}
		}
		return p.pause(ctx)
	})
}

func (p *planner) orphanReason(date time.Time) string {
	age := p.cfg.Now().Sub(date).Round(time.Second)
	return p.inRegion(fmt.Sprintf("it is not in the metadata and belongs to no open upload; %v old", age))
}
