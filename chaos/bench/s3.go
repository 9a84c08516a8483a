package bench

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"
)

// PlainS3 is a client that accesses the S3 server directly, without a registry.
type PlainS3 struct {
	Client *s3.Client
	Bucket string
}

// Push returns an operation that uploads a layer with the SDK in signed 8 MiB parts, eight at a time. Its latency is that
// of completing the multipart upload.
func (p PlainS3) Push(l *Layer) Operation {
	const part, parallel = 8 << 20, 8
	return func(ctx context.Context) (Done, error) {
		key := new(keyOf(l))
		upload, err := p.Client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: &p.Bucket, Key: key})
		if err != nil {
			return Done{}, err
		}
		parts := make([]types.CompletedPart, (l.Size+part-1)/part)
		var group errgroup.Group
		group.SetLimit(parallel)
		for i := range parts {
			group.Go(func() error {
				number, offset := new(int32(i+1)), int64(i)*part
				out, err := p.Client.UploadPart(ctx, &s3.UploadPartInput{Bucket: &p.Bucket, Key: key, UploadId: upload.UploadId,
					PartNumber: number, Body: io.NewSectionReader(l, offset, min(part, l.Size-offset))})
				if err == nil {
					parts[i] = types.CompletedPart{ETag: out.ETag, PartNumber: number}
				}
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return Done{}, err
		}
		joining := time.Now()
		_, err = p.Client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: &p.Bucket, Key: key,
			UploadId: upload.UploadId, MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}})
		return Done{Bytes: l.Size, Waited: time.Since(joining)}, err
	}
}

// Path returns a presigned path for the layer, so that the client that pulls from registries can also pull from S3.
func (p PlainS3) Path(ctx context.Context, l *Layer) (string, error) {
	signed, err := s3.NewPresignClient(p.Client).PresignGetObject(ctx, &s3.GetObjectInput{Bucket: &p.Bucket, Key: new(keyOf(l))},
		s3.WithPresignExpires(24*time.Hour))
	if err != nil {
		return "", err
	}
	u, err := url.Parse(signed.URL)
	if err != nil {
		return "", err
	}
	return u.RequestURI(), nil
}

func keyOf(l *Layer) string { return strings.Replace(l.Digest, ":", "/", 1) }

// CountRequests counts the operations on a bucket in versitygw's access log, starting at offset. The log costs far less
// than a proxy, through which all data would have to pass.
func CountRequests(log string, offset int64, bucket string) (map[string]int, error) {
	const bucketField, operationField, keyField = 1, 7, 8
	file, err := os.Open(log)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if _, err := file.Seek(offset, io.SeekStart); err != nil {
		return nil, err
	}
	counts, lines := map[string]int{}, bufio.NewScanner(file)
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		if len(fields) <= keyField || fields[bucketField] != bucket {
			continue
		}
		operation := strings.TrimPrefix(fields[operationField], "s3_")
		if strings.Contains(fields[keyField], "pontoon-") { // a node's own objects, as opposed to layers
			operation += " of backups and marks"
		}
		counts[operation]++
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("read %s: %w", log, err)
	}
	return counts, nil
}
