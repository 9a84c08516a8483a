package azure

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"slices"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

func (s *Store) uploader() *objstore.Uploader {
	return &objstore.Uploader{
		Store: objstore.Resuming(s, s.config.Repeated), Pool: s.pool,
		TailTimeout: s.config.CallTimeout + s.config.ReadTimeout, TranslateError: translateError,
		// Uncommitted blocks belong to the blob's name. The ID only lets the metadata store tell uploads apart.
		CreateMultipart: func(context.Context, string) (string, error) { return rand.Text(), nil },
		UploadPart:      s.putBlock, PutPiece: s.putPiece,
	}
}

// Boundary implements blobs.Store.
func (s *Store) Boundary(offset int64) int64 { return objstore.Layout{}.Boundary(offset) }

// Reserve implements blobs.Store.
func (s *Store) Reserve(p blobs.Progress, length int64) int32 {
	return objstore.Layout{}.Reserve(p, length)
}

// Lend reserves bytes of Config.Memory for the caller until TakeBack. It returns false if that much is not free.
//
// The memory is for read-ahead, so Lend also returns false if the service is on a loopback address. There is no network latency
// to hide then, and Azurite serves small ranges at half its speed.
func (s *Store) Lend(bytes int64) bool {
	return !net.ParseIP(parseURL(s.config.ServiceURL).Hostname()).IsLoopback() && s.pool.Lend(bytes)
}

// TakeBack returns memory that was reserved with Lend. A partial amount must be a multiple of 256 KiB.
func (s *Store) TakeBack(bytes int64) { s.pool.TakeBack(bytes) }

// Writer implements blobs.Store.
func (s *Store) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	return s.uploader().Writer(ctx, a)
}

// Finish implements blobs.Store. It does not copy the layer.
func (s *Store) Finish(ctx context.Context, attempt blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	f, err := s.uploader().Finish(ctx, attempt, p, s.commitOnce)
	if err != nil {
		return blobs.Finished{}, fmt.Errorf("finish %s: %w", attempt.Key(0), err)
	}
	return f, nil
}

// PutKey implements blobs.KeyWriter. A commit discards the uncommitted blocks of a concurrent writer of key. That writer still
// succeeds, because the same bytes have the same block IDs, and its list then refers to the committed blocks.
func (s *Store) PutKey(ctx context.Context, key string, size int64, r io.Reader) error {
	err := s.uploader().PutKey(ctx, key, size, r, func(ctx context.Context, p blobs.Progress) error {
		if err := s.commit(ctx, p, nil); err != nil {
			return err
		}
		return objstore.VerifyLength(ctx, s, key, size)
	})
	return s.overwriteError(key, err)
}

// overwriteError wraps the error of a write to a blob in the archive tier, and returns other errors unchanged. The source of a copy
// can cause the same error, but then fails the verification that precedes a deletion.
func (s *Store) overwriteError(key string, err error) error {
	if responseOf(err).code != "BlobArchived" {
		return err
	}
	return &blobs.OverwriteError{Err: err, Delete: func(ctx context.Context) error { return s.Delete(ctx, key) }}
}

// AbortMultipart implements blobs.Store. It leaves the blocks for Azure to discard (AZURE-3).
func (s *Store) AbortMultipart(context.Context, string, string) error { return nil }

// ListMultiparts implements blobs.Store. It yields nothing, because there is nothing to abort.
func (s *Store) ListMultiparts(context.Context, string) iter.Seq2[blobs.Multipart, error] {
	return func(func(blobs.Multipart, error) bool) {}
}

// putPiece stores c under key. Retries are safe because only this attempt uses the key (BLOB-6).
func (s *Store) putPiece(ctx context.Context, key string, c objstore.Content) (blobs.Piece, error) {
	if _, err := s.put(ctx, s.call, key, c, nil); err != nil {
		return blobs.Piece{}, fmt.Errorf("put %s: %w", key, err)
	}
	return blobs.Piece{Key: key, Size: c.Size, CRC32C: c.CRC32C}, nil
}

// putBlock stores c as an uncommitted block. Blocks have no ETag, so the part has its CRC-32C in that field.
func (s *Store) putBlock(ctx context.Context, key, _ string, number int32, c objstore.Content) (blobs.Part, error) {
	part := blobs.Part{Number: number, Size: c.Size, ETag: fmt.Sprintf("%08x", c.CRC32C)}
	if err := s.stage(ctx, key, blockID(part), c); err != nil {
		return blobs.Part{}, fmt.Errorf("upload block %d of %s: %w", number, key, explainBlocks(err))
	}
	return part, nil
}

// blockID returns the ID of a part's block (AZURE-1). All IDs of a blob must have the same length.
func blockID(p blobs.Part) string {
	return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%05d-%09d-%8.8s", p.Number, p.Size, p.ETag))
}

// fingerprint identifies the bytes of p. It leaves out the tail's part number, which differs between calls of Finish.
func fingerprint(p blobs.Progress) string {
	h := sha256.New()
	for _, part := range p.Parts {
		h.Write([]byte(blockID(part)))
	}
	for _, tail := range p.Pieces {
		h.Write([]byte(tail.Key))
	}
	return hex.EncodeToString(h.Sum(nil))
}

// commitOnce commits p unless the blob exists, and checks that the blob consists of p. An earlier Finish may have committed p,
// or the bytes of an attempt that was not accepted.
func (s *Store) commitOnce(ctx context.Context, p blobs.Progress) error {
	commitErr := s.commit(ctx, p, ifAbsent())
	if commitErr != nil && !isConditionFailure(commitErr) &&
		!errors.Is(commitErr, blobs.ErrNotFound) && !errors.Is(commitErr, blobs.ErrCorrupt) {
		return commitErr
	}
	out, err := s.properties(ctx, p.MultipartKey)
	switch {
	case commitErr != nil && errors.Is(err, blobs.ErrNotFound):
		return commitErr
	case err != nil:
		return fmt.Errorf("stat %s: %w", p.MultipartKey, err)
	case value(out.ContentLength) != p.Size || metadataValue(out.Metadata, blocksMetadata) != fingerprint(p):
		return fmt.Errorf("%s was committed with other blocks than the metadata records: %w", p.MultipartKey, blobs.ErrCorrupt)
	}
	return nil
}

// commit uploads the tail of p as its last block, and makes the blocks the blob's content if condition holds.
func (s *Store) commit(ctx context.Context, p blobs.Progress, condition *blob.ModifiedAccessConditions) error {
	parts := p.Parts
	if len(p.Pieces) > 0 {
		last, err := s.uploader().UploadTail(ctx, p)
		if err != nil {
			return err
		}
		parts = append(slices.Clone(parts), last)
	}
	ids := make([]string, len(parts))
	for i, part := range parts {
		ids[i] = blockID(part)
	}
	err := s.call(ctx, p.Size/1024, func(ctx context.Context) error { // a long list takes longer
		_, err := s.blob(p.MultipartKey).CommitBlockList(ctx, ids, &blockblob.CommitBlockListOptions{
			Metadata:         map[string]*string{blocksMetadata: new(fingerprint(p))},
			AccessConditions: &blob.AccessConditions{ModifiedAccessConditions: condition},
		})
		return err
	})
	if err != nil {
		return fmt.Errorf("commit %s: %w", p.MultipartKey, explainBlocks(err))
	}
	return nil
}

// explainBlocks adds the limit of Azure that err results from.
func explainBlocks(err error) error {
	switch {
	case responseOf(err).code == "InvalidBlockList":
		return fmt.Errorf("a block is missing; Azure discards an upload 7 days after its last block, so restart the push: %w", err)
	case errors.Is(err, blobs.ErrNoRoom):
		return fmt.Errorf("a blob may have 50,000 committed and 100,000 uncommitted blocks, so restart the push: %w", err)
	}
	return err
}
