package admin

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxWaitingImages limits the response of ListWaitingImages.
const maxWaitingImages = 5000

// minAgeService implements MinAgeService.
type minAgeService struct{ ledger meta.Ledger }

func (s minAgeService) ListWaitingImages(
	ctx context.Context, req *adminv1.ListWaitingImagesRequest,
) (*adminv1.ListWaitingImagesResponse, error) {
	out := &adminv1.ListWaitingImagesResponse{}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		pattern, err := parsePattern(cmp.Or(req.GetRepositories(), policy.Everything))
		if err != nil {
			return err
		}
		visible := func(repository string) bool {
			return pattern.covers(repository) && v.rights.Allows(policy.Review, repository)
		}
		images, more, err := v.Proxies().Waiting(pattern.prefix(), visible, time.Now().UnixNano(), maxWaitingImages)
		for _, image := range images {
			out.Images = append(out.Images, &adminv1.WaitingImage{
				Repository: image.Repository,
				Digest:     image.Digest.String(),
				Tags:       image.Tags,
				FirstSeen:  timestampOf(image.Seen),
				Until:      timestampOf(image.Until),
			})
		}
		out.Truncated = more
		return err
	})
}

func (s minAgeService) ReleaseImage(ctx context.Context, req *adminv1.ReleaseImageRequest) (*adminv1.ReleaseImageResponse, error) {
	release := &metav1.ReleaseImage{Repository: req.GetRepository()}
	command := &metav1.Command{Kind: &metav1.Command_ReleaseImage{ReleaseImage: release}}
	var d meta.Digest
	err := viewAsCaller(ctx, s.ledger, req.GetRepository(), func(v callerView) (err error) {
		if strings.Contains(req.GetReference(), ":") {
			d, err = meta.ParseDigest(req.GetReference())
		} else if err = cmp.Or(meta.ParseRepository(req.GetRepository()), meta.ParseTag(req.GetReference())); err == nil {
			d, err = v.Proxies().WaitingDigest(req.GetRepository(), req.GetReference())
		}
		if err != nil {
			return err
		}
		release.Digest = d.Bytes()
		_, err = v.try(ctx, command) // keep a rejected command out of the log
		return err
	})
	if err != nil {
		return nil, err
	}
	result, err := propose(ctx, s.ledger, command)
	return &adminv1.ReleaseImageResponse{Digest: d.String(), Index: result.GetIndex()}, err
}
