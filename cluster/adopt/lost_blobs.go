package adopt

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// regain looks for the blobs that were found missing since they were adopted: somebody may have put them back.
func (p *pass) regain(ctx context.Context) error {
	var after meta.Digest
	for more := true; more; {
		var lost []meta.AdoptedBlob
		err := p.view(ctx, func(v *meta.View) (err error) {
			lost, more, err = v.FaultyIn(p.req.GetStore(), after, batchWork)
			return err
		})
		if err != nil || len(lost) == 0 {
			return err
		}
		after = lost[len(lost)-1].Digest
		back, err := p.back(ctx, lost)
		if err == nil && len(back) > 0 && !p.req.GetDryRun() {
			c := &metav1.Command_RegainBlobs{RegainBlobs: &metav1.RegainBlobs{Store: p.req.GetStore(), Digests: packed(back)}}
			err = p.patiently(ctx, func() error {
				_, err := p.Ledger.Propose(ctx, &metav1.Command{Envelope: proto.CloneOf(p.by), Kind: c})
				return err
			})
		}
		if err != nil {
			return err
		}
		p.report.add("", &adminv1.AdoptCounts{RegainedBlobs: int64(len(back))})
	}
	return nil
}

// back answers those whose objects have their length again.
func (p *pass) back(ctx context.Context, lost []meta.AdoptedBlob) (back []meta.Digest, err error) {
	for _, b := range lost {
		if b.Faulty.GetFault() == metav1.BlobFault_BLOB_FAULT_WRONG {
			continue
		}
		var size int64
		f, err := flawOf(ctx, p.read(ctx, func() (err error) {
			size, err = p.store.source.Stat(ctx, b.GetKey())
			return err
		}))
		if err != nil {
			return nil, err
		}
		if f == nil && size == b.GetSize() {
			back = append(back, b.Digest)
		}
	}
	return back, nil
}
