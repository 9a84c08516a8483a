package azure

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"sync"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/minio/crc64nvme"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// errDamaged means that Azure received other bytes than were sent.
var errDamaged = fmt.Errorf("the request was damaged in transit: %w", blobs.ErrUnavailable)

// send makes a call with c as its body.
func (s *Store) send(ctx context.Context, call objstore.Call, c objstore.Content, fn func(context.Context, *requestBody) error) error {
	source := *s
	source.calls = make(objstore.Slots, 1)
	return c.Send(ctx, call, objstore.Resuming(&source, s.config.Repeated), func(ctx context.Context, b *objstore.Body) error {
		body := &requestBody{body: b}
		defer func() { _ = body.Close() }() // never fails
		return fn(ctx, body)
	})
}

// requestBody stops reading from body once it is closed. The HTTP client may still be sending when an early response ends the
// call, after which the buffers belong to another upload.
type requestBody struct {
	mu     sync.Mutex
	body   io.ReadSeeker
	closed bool
	// sum, if set, hashes the bytes that were read since the last seek.
	sum hash.Hash64
}

func (r *requestBody) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return 0, fs.ErrClosed
	}
	n, err := r.body.Read(p)
	if r.sum != nil {
		r.sum.Write(p[:n])
	}
	return n, err
}

func (r *requestBody) Seek(offset int64, whence int) (int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sum != nil {
		r.sum.Reset()
	}
	return r.body.Seek(offset, whence)
}

func (r *requestBody) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	return nil
}

// checksum returns the CRC-64 of the sent bytes in Azure's encoding.
func (r *requestBody) checksum() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return binary.LittleEndian.AppendUint64(nil, r.sum.Sum64())
}

// stage stores c as an uncommitted block. Nobody can read such a block, so it suffices to check the CRC-64 in the response,
// which needs only one pass over the bytes. Azurite sends none.
func (s *Store) stage(ctx context.Context, name, id string, c objstore.Content) error {
	return s.send(ctx, s.call, c, func(ctx context.Context, body *requestBody) error {
		body.sum = crc64nvme.New()
		out, err := s.blob(name).StageBlock(ctx, id, body, nil)
		if err == nil && len(out.ContentCRC64) > 0 && !bytes.Equal(out.ContentCRC64, body.checksum()) {
			return errDamaged
		}
		return err
	})
}

// put stores c in one request if condition holds, and returns the ETag. condition may be nil. The blob is visible at once, so
// the request has a checksum for Azure to verify. That is MD5, because Azurite rejects requests with a CRC-64.
func (s *Store) put(
	ctx context.Context, call objstore.Call, name string, c objstore.Content, condition *blob.ModifiedAccessConditions,
) (etag string, err error) {
	err = s.send(ctx, call, c, func(ctx context.Context, body *requestBody) error {
		sum := md5.New()
		if _, err := io.Copy(sum, body); err != nil {
			return err
		}
		if _, err := body.Seek(0, io.SeekStart); err != nil {
			return err
		}
		out, err := s.blob(name).Upload(ctx, body, &blockblob.UploadOptions{
			TransactionalValidation: blob.TransferValidationTypeMD5(sum.Sum(nil)),
			Metadata:                map[string]*string{checksumMetadata: new(fmt.Sprintf("%08x", c.CRC32C))},
			AccessConditions:        &blob.AccessConditions{ModifiedAccessConditions: condition},
		})
		etag = string(value(out.ETag))
		return err
	})
	return etag, err
}
