package s3

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// extractedObject is the number of the attempt's object that extractParts writes. A Writer never reaches it.
const extractedObject = 1 << 30

// finishRejected handles the servers that reject a valid completion with the error rejection, which it returns otherwise.
func (s *Store) finishRejected(ctx context.Context, attempt blobs.Name, p blobs.Progress, rejection error) (blobs.Finished, error) {
	extracted := blobs.Finished{Key: attempt.Key(extractedObject), Size: p.Size}
	if !hasCode(rejection, "InvalidPart") {
		if s.verifyLength(ctx, extracted.Key, p.Size) == nil { // This attempt has finished before.
			return extracted, nil
		}
		return blobs.Finished{}, rejection
	}
	if s.verifyLength(ctx, p.MultipartKey, p.Size) == nil { // SeaweedFS 4.09 responds like this to a repeated completion.
		return blobs.Finished{Key: p.MultipartKey, Size: p.Size, Completed: true}, nil
	}
	// Ceph RGW completes an upload only with all its parts, including those of a writer that was interrupted.
	all, err := s.listParts(ctx, p.MultipartKey, p.MultipartID)
	if errors.Is(err, blobs.ErrUnavailable) {
		return blobs.Finished{}, err
	}
	listed, unlisted := matchParts(all, p)
	if err != nil || len(listed) != len(p.Parts) || unlisted == 0 {
		return blobs.Finished{}, rejection
	}
	if err := s.extractParts(ctx, p, all, listed, extracted.Key); err != nil {
		return blobs.Finished{}, fmt.Errorf("complete %s without its %d unlisted parts: %w", p.MultipartKey, unlisted, err)
	}
	return extracted, s.verifyLength(ctx, extracted.Key, p.Size)
}

// finishWithGaps finishes an upload on a server that requires consecutive part numbers. It fills the gaps with padding, and
// extracts the layer from the result. It returns rejection if the server lacks a part of p.
func (s *Store) finishWithGaps(ctx context.Context, attempt blobs.Name, p blobs.Progress, rejection error) (blobs.Finished, error) {
	stored, err := s.listParts(ctx, p.MultipartKey, p.MultipartID)
	if errors.Is(err, blobs.ErrUnavailable) {
		return blobs.Finished{}, err
	}
	listed, _ := matchParts(stored, p)
	if err != nil || len(listed) != len(p.Parts) {
		return blobs.Finished{}, rejection
	}
	// The tail is included, so that the padded object is always longer than the layer and joinParts cannot mistake it for the layer.
	last := p.Parts[len(p.Parts)-1].Number
	if len(p.Pieces) > 0 {
		last = p.Next
	}
	all := make([]blobs.Part, last)
	for i := range all {
		all[i].Number = int32(i + 1)
	}
	for _, part := range slices.Concat(stored, p.Parts) {
		if part.Number >= 1 && part.Number <= last {
			all[part.Number-1] = part
		}
	}
	extracted := blobs.Finished{Key: attempt.Key(extractedObject), Size: p.Size}
	if err := s.extractParts(ctx, p, all, listed, extracted.Key); err != nil {
		return blobs.Finished{}, fmt.Errorf("complete %s with padding between its parts: %w", p.MultipartKey, err)
	}
	return extracted, s.verifyLength(ctx, extracted.Key, p.Size)
}

// matchParts returns the numbers of the parts of p that are unchanged in all, and the number of other parts except the tail.
func matchParts(all []blobs.Part, p blobs.Progress) (listed map[int32]bool, unlisted int) {
	recorded := make(map[int32]blobs.Part, len(p.Parts))
	for _, part := range p.Parts {
		recorded[part.Number] = part
	}
	listed = map[int32]bool{}
	for _, part := range all {
		if want := recorded[part.Number]; want.Size == part.Size && strings.Trim(want.ETag, `"`) == strings.Trim(part.ETag, `"`) {
			listed[part.Number] = true
		} else if len(p.Pieces) == 0 || part.Number != p.Next {
			unlisted++
		}
	}
	return listed, unlisted
}

// extractParts completes the upload with all its parts, and lets the server copy the listed ones and the tail to key. The
// completed object is left to garbage collection, because a concurrent Finish that lists all parts may commit it.
func (s *Store) extractParts(ctx context.Context, p blobs.Progress, all []blobs.Part, listed map[int32]bool, key string) error {
	if err := s.padParts(ctx, p, all, listed); err != nil {
		return err
	}
	var ranges []byteRange
	var offset int64
	for _, part := range all {
		switch last := len(ranges) - 1; {
		case listed[part.Number] && last >= 0 && ranges[last].offset+ranges[last].size == offset && ranges[last].size < copyPartSize:
			ranges[last].size += part.Size
		case listed[part.Number]:
			ranges = append(ranges, byteRange{offset, part.Size})
		}
		offset += part.Size
	}
	if err := s.completeMultipart(ctx, p.MultipartKey, p.MultipartID, all); err != nil {
		return err
	}
	return s.copyRanges(ctx, s.copySource(s.prefix+p.MultipartKey), ranges, p.Pieces, key)
}

// padParts replaces the unlisted parts in all that are missing or short. Only the last part may be short.
func (s *Store) padParts(ctx context.Context, p blobs.Progress, all []blobs.Part, listed map[int32]bool) error {
	const parallel = 8
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for i, part := range all[:len(all)-1] {
		if !listed[part.Number] && part.Size < objstore.MinPart {
			group.Go(func() (err error) {
				all[i], err = s.uploadPart(ctx, p.MultipartKey, p.MultipartID, part.Number, objstore.BytesContent(padding[:]))
				return err
			})
		}
	}
	return group.Wait()
}

// padding is never written, so it occupies no memory.
var padding [objstore.MinPart]byte

// listParts returns the parts that the server has for an upload, in order.
func (b *bucket) listParts(ctx context.Context, key, id string) (parts []blobs.Part, err error) {
	in := &s3.ListPartsInput{Bucket: &b.config.Bucket, Key: aws.String(b.prefix + key), UploadId: &id}
	pages := s3.NewListPartsPaginator(b.client, in, func(o *s3.ListPartsPaginatorOptions) { o.StopOnDuplicateToken = true })
	for err == nil && pages.HasMorePages() && len(parts) <= objstore.MaxParts {
		err = b.call(ctx, 0, func(ctx context.Context) error {
			page, err := pages.NextPage(ctx)
			if err != nil {
				return err
			}
			for _, p := range page.Parts {
				part := blobs.Part{Number: aws.ToInt32(p.PartNumber), Size: aws.ToInt64(p.Size), ETag: aws.ToString(p.ETag)}
				if sum := aws.ToString(p.ChecksumCRC32C); sum != "" {
					part.Checksum = checksumPrefix + sum
				}
				parts = append(parts, part)
			}
			return nil
		})
	}
	return parts, err
}
