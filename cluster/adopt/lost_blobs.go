package adopt

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// recheckLost searches for imported blobs that were later found missing, because they may have been restored.
func (p *pass) recheckLost(ctx context.Context) error {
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
		restored, err := p.findRestored(ctx, lost)
		if err == nil && len(restored) > 0 && !p.req.GetDryRun() {
			c := &metav1.Command_RegainBlobs{RegainBlobs: &metav1.RegainBlobs{Store: p.req.GetStore(), Digests: packDigests(restored)}}
			err = p.retry(ctx, func() error {
				_, err := p.Ledger.Propose(ctx, &metav1.Command{Envelope: proto.CloneOf(p.by), Kind: c})
				return err
			})
		}
		if err != nil {
			return err
		}
		p.report.add("", &adminv1.AdoptCounts{RegainedBlobs: int64(len(restored))})
	}
	return nil
}

// findRestored returns the lost blobs whose objects exist again with the right size.
func (p *pass) findRestored(ctx context.Context, lost []meta.AdoptedBlob) (restored []meta.Digest, err error) {
	for _, b := range lost {
		if b.Faulty.GetFault() == metav1.BlobFault_BLOB_FAULT_WRONG {
			continue
		}
		var size int64
		skip, err := classifyError(ctx, p.read(ctx, func() (err error) {
			size, err = p.store.source.Stat(ctx, b.GetKey())
			return err
		}))
		if err != nil {
			return nil, err
		}
		if skip == nil && size == b.GetSize() {
			restored = append(restored, b.Digest)
		}
	}
	return restored, nil
}
