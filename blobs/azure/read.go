package azure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

// Names of blob metadata, which may contain only letters and digits.
const (
	// checksumMetadata holds the CRC-32C of a blob that was written in one request.
	checksumMetadata = "pontooncrc32c"
	// blocksMetadata identifies the upload progress that a blob was committed from; see fingerprint.
	blocksMetadata = "pontoonblocks"
)

// metadataValue returns a value of a blob's metadata, whose names arrive in any case.
func metadataValue(metadata map[string]*string, name string) string {
	for have, v := range metadata {
		if strings.EqualFold(have, name) {
			return value(v)
		}
	}
	return ""
}

// storedChecksum returns the CRC-32C in a blob's metadata, or nil.
func storedChecksum(metadata map[string]*string) *uint32 {
	sum, err := strconv.ParseUint(metadataValue(metadata, checksumMetadata), 16, 32)
	if err != nil {
		return nil
	}
	return new(uint32(sum))
}

// Stat implements blobs.Store.
func (s *Store) Stat(ctx context.Context, key string) (int64, error) {
	if err := s.validateKey(key); err != nil {
		return 0, fmt.Errorf("stat: %w", err)
	}
	out, err := s.properties(ctx, key)
	if err != nil {
		return 0, fmt.Errorf("stat %s: %w", key, err)
	}
	return value(out.ContentLength), nil
}

func (s *Store) properties(ctx context.Context, name string) (out blob.GetPropertiesResponse, err error) {
	err = s.call(ctx, 0, func(ctx context.Context) (err error) {
		out, err = s.blob(name).GetProperties(ctx, nil)
		return err
	})
	return out, err
}

// Open implements blobs.Store. The stream has no deadline other than that of ctx, but fails if a read waits longer than
// Config.ReadTimeout.
func (s *Store) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if err := s.validateKey(key); err != nil {
		return nil, fmt.Errorf("open: %w", err)
	}
	r, err := s.open(ctx, key, offset, length)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", key, err)
	}
	return r, nil
}

func (s *Store) open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if offset < 0 {
		return nil, fmt.Errorf("offset %d: must be 0 or more", offset)
	}
	if length == 0 {
		return s.openEmpty(ctx, key, offset, 0) // a range cannot express zero bytes
	}
	streamCtx, cancel := context.WithCancelCause(ctx)
	var conn net.Conn
	streamCtx = httptrace.WithClientTrace(streamCtx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) { conn = c.Conn }})
	var out blob.DownloadStreamResponse
	err := s.call(ctx, 0, func(ctx context.Context) (err error) {
		stop := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) }) // the deadline applies only to the response headers
		defer stop()
		byteRange := blob.HTTPRange{Offset: offset, Count: max(length, 0)}
		out, err = s.blob(key).DownloadStream(streamCtx, &blob.DownloadStreamOptions{Range: byteRange})
		return err
	})
	if err != nil {
		cancel(nil)
		if responseOf(err).status == http.StatusRequestedRangeNotSatisfiable {
			return s.openEmpty(ctx, key, offset, max(length, 0))
		}
		return nil, err
	}
	if length < 0 {
		length = value(out.ContentLength)
	}
	var sum *uint32
	if offset == 0 && (out.ContentRange == nil || strings.HasSuffix(*out.ContentRange, fmt.Sprintf("/%d", length))) {
		sum = storedChecksum(out.Metadata)
	}
	body := outbound.Coalesce(out.Body, value(out.ContentLength), conn)
	return objstore.NewStream(body, length, sum, s.config.ReadTimeout, cancel), nil
}

// openEmpty returns a stream with no data, or an error if offset is beyond the end of the blob. If want is positive, reading
// fails with io.ErrUnexpectedEOF.
func (s *Store) openEmpty(ctx context.Context, key string, offset, want int64) (io.ReadCloser, error) {
	out, err := s.properties(ctx, key)
	if err != nil {
		return nil, err
	}
	if size := value(out.ContentLength); offset > size {
		return nil, fmt.Errorf("offset %d is outside its %d bytes", offset, size)
	}
	return objstore.NewStream(http.NoBody, want, nil, s.config.ReadTimeout, func(error) {}), nil
}

// fetch returns the content and ETag of a blob of at most maxSize bytes. It retries if the content is corrupt.
func (s *Store) fetch(ctx context.Context, name string, maxSize int64) (body []byte, etag string, err error) {
	for range objstore.MaxCorruptReads {
		err = s.call(ctx, maxSize, func(ctx context.Context) (err error) {
			body, etag, err = s.fetchOnce(ctx, name, maxSize)
			return err
		})
		if !errors.Is(err, blobs.ErrCorrupt) {
			break
		}
	}
	return body, etag, err
}

func (s *Store) fetchOnce(ctx context.Context, name string, maxSize int64) ([]byte, string, error) {
	out, err := s.blob(name).DownloadStream(ctx, nil)
	if err != nil {
		return nil, "", err
	}
	defer func() { _ = out.Body.Close() }() // read-only
	body, err := io.ReadAll(io.LimitReader(out.Body, maxSize+1))
	switch sum, crc := storedChecksum(out.Metadata), objstore.Checksum(body); {
	case err != nil:
		return nil, "", err
	case int64(len(body)) > maxSize:
		return nil, "", fmt.Errorf("over %d bytes: %w", maxSize, blobs.ErrCorrupt)
	case sum != nil && *sum != crc:
		return nil, "", objstore.ChecksumError(crc, *sum)
	}
	return body, string(value(out.ETag)), nil
}
