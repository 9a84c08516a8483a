package admin

import (
	"context"
	"fmt"
	"io"
	"slices"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// sbomPartBytes is the size of a message of a download.
const sbomPartBytes = 256 << 10

// sbomService implements SbomService.
type sbomService struct {
	packages packageService
	open     anatomy.Open
}

func newSbomService(c Config) adminv1connect.SbomServiceHandler {
	if c.Packages == nil || c.Store == nil {
		return adminv1connect.UnimplementedSbomServiceHandler{}
	}
	return sbomService{packageService{ledger: c.Ledger, index: c.Packages}, c.Store}
}

func (s sbomService) DownloadSbom(
	ctx context.Context, req *adminv1.DownloadSbomRequest, to *connect.ServerStream[adminv1.DownloadSbomResponse],
) error {
	blob, err := s.locate(ctx, req)
	if err != nil {
		return err
	}
	in, err := s.open(ctx, blob)
	if err != nil {
		return fmt.Errorf("open SBOM %s: %w", req.GetDocument(), err)
	}
	defer in.Close()
	part := make([]byte, min(blob.GetSize(), sbomPartBytes))
	for left := blob.GetSize(); left > 0; left -= sbomPartBytes {
		part = part[:min(left, sbomPartBytes)]
		if _, err := io.ReadFull(in, part); err != nil {
			return fmt.Errorf("read SBOM %s: %w", req.GetDocument(), err)
		}
		if err := to.Send(&adminv1.DownloadSbomResponse{Data: part}); err != nil {
			return err
		}
	}
	return nil
}

// locate returns the blob of one of an image's documents. An attached document must be in the repository, because a sparse
// manifest can name any digest.
func (s sbomService) locate(ctx context.Context, req *adminv1.DownloadSbomRequest) (blob *metav1.Blob, _ error) {
	list, err := s.packages.ListPackages(ctx,
		&adminv1.ListPackagesRequest{Repository: req.GetRepository(), Reference: req.GetReference(), PageSize: 1})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list.GetDocuments(), func(d *adminv1.PackageDocument) bool { return d.GetDigest() == req.GetDocument() })
	d, err := meta.ParseDigest(req.GetDocument())
	if i < 0 || err != nil {
		return nil, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_BLOB, "the image has no SBOM %.150q", req.GetDocument())
	}
	err = viewAsCaller(ctx, s.packages.ledger, req.GetRepository(), func(v callerView) (err error) {
		if list.GetDocuments()[i].GetSource() == "scanner" {
			blob, err = v.BlobLocation(d)
		} else {
			blob, err = v.Layer(req.GetRepository(), d)
		}
		return err
	})
	return blob, err
}
