package adopt

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A command contains about batchWork manifests, links and tags, and batchBytes of bodies, so that it delays pushes by
// only a few milliseconds.
const batchWork, batchBytes = 64, 256 << 10

// While other clients are writing, a command contains only contendedWork items and is followed by a pause as long as it
// took, up to maxPause.
const contendedWork, maxPause = 16, 100 * time.Millisecond

// item is one change in a batch. Exactly one of manifest, tag and forget is set.
type item struct {
	manifest *metav1.AdoptManifest
	objects  []*object
	tag      *change
	forget   meta.Digest
}

// batch holds a repository's changes that have not been proposed yet.
type batch struct {
	items       []item
	work, bytes int
}

func (r *repository) add(ctx context.Context, it item) error {
	b := &r.batch
	b.items = append(b.items, it)
	b.work += 1 + len(it.manifest.GetBlobs()) + len(it.manifest.GetFacts().GetChildren())
	b.bytes += len(it.manifest.GetBody())
	if it.tag != nil {
		b.work += len(it.tag.GetFormer())
	}
	limit := batchWork
	if r.contended.Load() {
		limit = contendedWork
	}
	if b.work < limit && b.bytes < batchBytes {
		return nil
	}
	return r.flush(ctx)
}

// flush proposes the batch. If the batch is rejected, flush determines the cause. It returns a skipError if the whole
// repository is rejected, and otherwise skips the rejected items.
func (r *repository) flush(ctx context.Context) error {
	items := r.batch.items
	r.batch = batch{}
	if len(items) == 0 {
		return nil
	}
	if err := r.write(ctx, items); !isRejection(err) {
		return err
	}
	if err := r.try(ctx, r.command(nil)); isRejection(err) {
		return skipForRejection(err)
	} else if err != nil {
		return err
	}
	for _, it := range items {
		switch err := r.write(ctx, []item{it}); {
		case meta.KindOf(err) == metav1.Kind_KIND_QUOTA:
			return skipf(noteRejected, "the rest of it is skipped: %v", err)
		case isRejection(err):
			if err := r.skipItem(it, skipForRejection(err)); err != nil {
				return err
			}
		case err != nil:
			return err
		}
	}
	return nil
}

// isRejection reports whether the state machine rejected this content but may accept other content.
func isRejection(err error) bool {
	kind := meta.KindOf(err)
	return kind != metav1.Kind_KIND_UNSPECIFIED && kind != metav1.Kind_KIND_UNAUTHENTICATED && !isTransient(err)
}

func (r *repository) skipItem(it item, skip *skipError) error {
	if it.tag != nil {
		return r.reportSkippedTag(it.tag.GetName(), skip)
	}
	d := meta.Digest(it.manifest.GetDigest()) + it.forget
	r.done[d] = skip
	return r.reportSkip(d.String(), skip, &adminv1.AdoptCounts{FailedManifests: 1})
}

func (r *repository) command(items []item) *metav1.Command {
	c := &metav1.AdoptContent{Store: r.req.GetStore(), Repository: r.name}
	for _, it := range items {
		switch {
		case it.manifest != nil:
			c.Manifests = append(c.Manifests, it.manifest)
		case it.tag != nil:
			c.Tags = append(c.Tags, it.tag.AdoptTag)
		default:
			c.Forget = append(c.Forget, it.forget.Bytes())
		}
	}
	return &metav1.Command{Envelope: proto.CloneOf(r.by), Kind: &metav1.Command_AdoptContent{AdoptContent: c}}
}

// write proposes items and counts them. A dry run only checks that the repository accepts writes.
func (r *repository) write(ctx context.Context, items []item) (err error) {
	if r.req.GetDryRun() {
		err = r.try(ctx, r.command(nil))
	} else if err = r.proposing.Acquire(ctx, 1); err == nil {
		err = r.retry(ctx, func() error { return r.propose(ctx, r.command(items)) })
		r.proposing.Release(1)
	}
	for i := 0; i < len(items) && err == nil; i++ {
		err = r.count(items[i])
	}
	return err
}

// propose commits a command. The caller must hold p.proposing. A gap between the log indexes of two commands shows that
// other clients are writing.
func (p *pass) propose(ctx context.Context, c *metav1.Command) error {
	began := time.Now()
	result, err := p.Ledger.Propose(ctx, c)
	if err != nil {
		return err
	}
	if p.index != 0 && result.GetIndex() != p.index+1 {
		p.lastContention = time.Now()
	}
	p.index = result.GetIndex()
	p.contended.Store(time.Since(p.lastContention) < time.Second)
	if p.contended.Load() {
		pace.Sleep(ctx, min(time.Since(began), maxPause))
	}
	return nil
}

// try returns the error that commands would cause once the store is registered, without committing anything.
func (p *pass) try(ctx context.Context, commands ...*metav1.Command) error {
	first := &metav1.Command{Envelope: p.by, Kind: &metav1.Command_AdoptStore{AdoptStore: &metav1.AdoptStore{Name: p.req.GetStore()}}}
	return p.view(ctx, func(v *meta.View) error {
		_, err := v.Try(append([]*metav1.Command{first}, commands...)...)
		return err
	})
}

func (r *repository) count(it item) error {
	n := &adminv1.AdoptCounts{}
	switch {
	case it.forget != "":
		deleted := skipf(noteDeleted,
			"it was deleted at the source. The manifest is kept here; to delete it, use pontoon manifest delete")
		return r.reportSkip(it.forget.String(), deleted, nil)
	case it.manifest.GetFacts() != nil:
		n.Manifests = 1
	case it.tag == nil:
	case it.tag.course == meta.TagNew:
		n.NewTags, n.FormerValues = 1, int64(len(it.tag.GetFormer()))
	case it.tag.course == meta.TagMoved:
		n.MovedTags, n.FormerValues = 1, int64(len(it.tag.GetFormer()))
	case it.tag.course == meta.TagDeleted:
		return r.reportDeletedTag(it.tag)
	default:
		n.UnchangedTags = 1
	}
	for _, o := range it.objects {
		if !o.counted.Swap(true) {
			n.Blobs, n.Bytes = n.GetBlobs()+1, n.GetBytes()+o.row.GetSize()
		}
	}
	r.report.add(r.name, n)
	return nil
}
