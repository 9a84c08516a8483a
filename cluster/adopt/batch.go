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

// A command has about batchWork manifests, links and tags, and batchBytes of bodies: pushes wait some milliseconds behind it.
const batchWork, batchBytes = 64, 256 << 10

// While others write too, a command has politeWork, and is followed by a rest as long as it took, of at most longestRest.
const politeWork, longestRest = 16, 100 * time.Millisecond

// item is one of manifest, tag and forget.
type item struct {
	manifest *metav1.AdoptManifest
	objects  []*object
	tag      *change
	forget   meta.Digest
}

// batch is what a repository has still to propose.
type batch struct {
	items       []item
	work, bytes int
}

func (r *repository) add(ctx context.Context, it item) error {
	b := &r.batch
	b.items = append(b.items, it)
	b.work += 1 + len(it.manifest.GetBlobs()) + len(it.manifest.GetFacts().GetChildren())
	if b.bytes += len(it.manifest.GetBody()); it.tag != nil {
		b.work += len(it.tag.GetFormer())
	}
	most := batchWork
	if r.crowded.Load() {
		most = politeWork
	}
	if b.work < most && b.bytes < batchBytes {
		return nil
	}
	return r.flush(ctx)
}

// flush writes the batch. If that is refused, it finds out what is: the repository, whose flaw it answers, or single items.
func (r *repository) flush(ctx context.Context) error {
	items := r.batch.items
	if r.batch = (batch{}); len(items) == 0 {
		return nil
	}
	if err := r.write(ctx, items); !isRefusal(err) {
		return err
	}
	if err := r.try(ctx, r.command(nil)); isRefusal(err) {
		return refusal(err)
	} else if err != nil {
		return err
	}
	for _, it := range items {
		switch err := r.write(ctx, []item{it}); {
		case meta.KindOf(err) == metav1.Kind_KIND_QUOTA:
			return flawed(refused, "the rest of it is skipped: %v", err)
		case isRefusal(err):
			if err := r.passOver(it, refusal(err)); err != nil {
				return err
			}
		case err != nil:
			return err
		}
	}
	return nil
}

// isRefusal says whether the ledger has refused content, and may take other.
func isRefusal(err error) bool {
	kind := meta.KindOf(err)
	return kind != metav1.Kind_KIND_UNSPECIFIED && kind != metav1.Kind_KIND_UNAUTHENTICATED && !passing(err)
}

func (r *repository) passOver(it item, f *flaw) error {
	if it.tag != nil {
		return r.tellTag(it.tag.GetName(), f)
	}
	d := meta.Digest(it.manifest.GetDigest()) + it.forget
	r.done[d] = f
	return r.tell(d.String(), f, &adminv1.AdoptCounts{FailedManifests: 1})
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

// write proposes items and counts them. A dry run only asks whether the repository takes any.
func (r *repository) write(ctx context.Context, items []item) (err error) {
	if r.req.GetDryRun() {
		err = r.try(ctx, r.command(nil))
	} else if err = r.proposing.Acquire(ctx, 1); err == nil {
		err = r.patiently(ctx, func() error { return r.propose(ctx, r.command(items)) })
		r.proposing.Release(1)
	}
	for i := 0; i < len(items) && err == nil; i++ {
		err = r.count(items[i])
	}
	return err
}

// propose is for whoever holds proposing. A gap in the log before its command tells that others write.
func (p *pass) propose(ctx context.Context, c *metav1.Command) error {
	began := time.Now()
	result, err := p.Ledger.Propose(ctx, c)
	if err != nil {
		return err
	}
	if p.index != 0 && result.GetIndex() != p.index+1 {
		p.met = time.Now()
	}
	p.index = result.GetIndex()
	if p.crowded.Store(time.Since(p.met) < time.Second); p.crowded.Load() {
		pace.Sleep(ctx, min(time.Since(began), longestRest))
	}
	return nil
}

// try answers the refusal that commands would get once the store is adopted.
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
		return r.tell(it.forget.String(), flawed(deleted, "it was deleted at the source. Only its tags are deleted here; to delete the manifest, use pontoon manifest delete"), nil)
	case it.manifest.GetFacts() != nil:
		n.Manifests = 1
	case it.tag == nil:
	case it.tag.course == meta.TagNew:
		n.NewTags, n.FormerValues = 1, int64(len(it.tag.GetFormer()))
	case it.tag.course == meta.TagMoved:
		n.MovedTags, n.FormerValues = 1, int64(len(it.tag.GetFormer()))
	case it.tag.course == meta.TagDeleted:
		n.DeletedTags = 1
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
