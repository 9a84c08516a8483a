// Package blobs defines Store, the interface to layer storage, and decorators that add retries, a circuit breaker, a
// concurrency limit and metrics. The drivers are in packages s3, fs and mem.
//
// A Store knows nothing about digests, repositories or permissions, and does not decide what is garbage.
//
// # Guarantees
//
// The drivers and their callers together maintain these invariants:
//
//   - BLOB-1: Layers are streamed. Memory use does not grow with the size of a layer.
//   - BLOB-2: A blob is committed only under a digest that was computed over the received bytes. The caller computes it,
//     not the Store.
//   - BLOB-3: The bytes that Save, Close or Finish reports are complete and durable in the store. Only such bytes are
//     recorded in the metadata store or acknowledged to a client.
//   - BLOB-4: An upload can be resumed on any node, because its offset, Progress and hash state are kept in the metadata
//     store.
//   - BLOB-5: A slow or failing store does not make requests pile up. Concurrent calls are limited, excess calls fail
//     fast, and only operations that are safe to repeat are retried.
//
// In addition, the accepted bytes under a key never change and keys are never reused (BLOB-6 and GC-5 in package meta).
//
// # Non-guarantees
//
//   - Layers are not verified against their digest when they are read; the caller or the client does that. (The s3 driver
//     does verify a checksum when an object that was written in one request is read in full.)
//   - An object that was deleted externally cannot be distinguished from one that never existed. Both yield ErrNotFound.
//   - A Store does not remove objects that the metadata store does not reference. The orphan sweep, a part of garbage
//     collection, removes them.
//
// # Keys
//
// An attempt is one request that writes to an upload; it has a random name. A key has the form "<epoch>/<upload
// id>/<attempt>", with the suffix ".<n>" for additional objects of the same attempt. Keys contain no digest.
//
// # Upload lifecycle
//
//	Writer(attempt, from Progress) ── Write ── Save ──┐ (the caller records the Progress)
//	        ▲                          ▲──────────────┘
//	        │                          └── Close ──► Progress: all bytes, including the tail
//	        └── a later attempt, on any node, resumes from the recorded Progress
//	Finish(Progress) ──► key of the complete object
//
// The tail is the final bytes of an upload that do not form a part; it is stored in plain objects, the pieces. The Progress
// in the metadata store is authoritative. If a save is rejected, the attempt's bytes remain as garbage under its own keys,
// after the end of a piece, or as parts that Finish does not list.
//
// With Progress.Incremental, chunks of 1 MiB or more cause at most three times their size in writes, and their number is
// not limited. An object store keeps each chunk as a piece until the pieces fill a part. A directory appends the chunks to
// one file.
//
// # Part numbers
//
// Before its first save, an attempt uses the numbers from PartBase to PartBase + Reserve(From, Length) - 1. With each
// save p, the caller reserves Reserve(p, remaining bytes) numbers above the highest number in p. A Writer of unknown
// length stays within MaxUnsaved numbers of its second-to-last save. That save is known to have been accepted, because
// the caller would otherwise have abandoned the attempt. As a result, no two attempts use the same number.
//
// # Order of decorators
//
//	Retry ─► Breaker ─► Limit ─► Meter ─► driver
//
// Retry is outermost, because a call that is waiting to retry must not hold a concurrency slot. Breaker precedes Limit so
// that it can fail fast even when hung calls occupy all slots; it ignores rejections by Limit, which only mean that this
// node is busy. Limit precedes Meter so that queueing does not count as store latency. For S3, package ahead wraps the
// whole chain and opens each range as an ordinary stream.
//
// An Archive uses only RetryArchive: one backup runs at a time, so there is no load to limit and no client that would
// benefit from failing fast. The fs driver has no Breaker, because a hung system call cannot be timed out; only Limit
// bounds the calls that accumulate behind it.
package blobs

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"
)

// Errors returned by every Store, wrapped with the operation and the key. Only errors that match ErrUnavailable are worth
// retrying.
var (
	// ErrNotFound means that the key does not exist.
	ErrNotFound = errors.New("not in the store")
	// ErrCorrupt means that the length, checksum or ETag of the stored bytes differs from what was saved.
	ErrCorrupt = errors.New("stored bytes differ from what was saved")
	// ErrNoRoom means that the disk is full, or that the upload exceeds the store's limit on size or part numbers.
	ErrNoRoom = errors.New("no space left in the store")
	// ErrTooLarge means that the upload exceeds the store's limit on a layer's size or chunks. It is always combined with
	// ErrNoRoom.
	ErrTooLarge = errors.New("layer too large")
	// ErrTakeover means that the store cannot resume the upload in a new attempt. The client must restart the upload.
	ErrTakeover = errors.New("upload cannot be continued by another request")
	// ErrUnavailable means that the store is not responding or is throttling. The call may or may not have taken effect.
	ErrUnavailable = errors.New("store unavailable")
	// ErrRefused means that this node did not send the request, because the breaker is open or the concurrency limit is
	// reached. It is always combined with ErrUnavailable, and the call certainly had no effect.
	ErrRefused = errors.New("request not sent")
	// ErrExists means that a conditional write failed because the object already exists.
	ErrExists = errors.New("object exists")
	// ErrChanged means that a conditional write failed because the object has a different version.
	ErrChanged = errors.New("object has changed")
	// ErrUnsupported means that the store lacks a feature, such as presigned URLs or conditional writes.
	ErrUnsupported = errors.New("not supported by the store")
)

// Store stores layers. Packages s3, fs and mem implement it, and all pass the blobstest suite. A Store is safe for
// concurrent use, and every call honors its context.
type Store interface {
	// Open returns a stream of length bytes of key, starting at offset. A length of -1 reads to the end. An offset at the
	// end yields an empty stream, and an offset beyond it an error. The caller must close the stream; ctx also applies to
	// reading it. A stream that is shorter than requested ends with io.ErrUnexpectedEOF.
	//
	// When serving a blob, pass the length recorded in the metadata store instead of -1, so that the length is enforced
	// even if the object has changed.
	Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error)
	// Stat returns the size of the object at key, in bytes.
	Stat(ctx context.Context, key string) (int64, error)

	// Writer starts an attempt. It may read and verify the tail of a.From (BLOB-6); ErrCorrupt or ErrNotFound then means
	// that the upload must be restarted. ctx applies only to this call: uploading continues until Close or Abandon.
	Writer(ctx context.Context, a Attempt) (Writer, error)
	// Finish assembles the bytes of p into one object, checks that its size is p.Size, and returns its key. If a new key
	// is needed, it is derived from attempt.
	//
	// Finish is idempotent: repeating it after a lost response returns the same key. The exception is a different attempt
	// when the key was derived from the first one (an empty layer, or joined pieces); then it returns another key with the
	// same bytes.
	//
	// If p is Incremental and has several pieces, the metadata store must have accepted a save with all of them. Only the
	// last piece may have grown since.
	Finish(ctx context.Context, attempt Name, p Progress) (Finished, error)
	// AbortMultipart aborts a multipart upload and frees its parts. It returns nil if the upload does not exist.
	AbortMultipart(ctx context.Context, key, id string) error

	// Delete removes keys, ignoring those that do not exist. It returns the joined errors of the deletions that failed.
	Delete(ctx context.Context, keys ...string) error
	// List yields the objects whose keys start with prefix and sort after after, in key order.
	List(ctx context.Context, prefix, after string) iter.Seq2[Object, error]
	// ListMultiparts yields the open multipart uploads under prefix. Some stores report none (MinIO does not list them by
	// prefix).
	ListMultiparts(ctx context.Context, prefix string) iter.Seq2[Multipart, error]
	// Presign returns a GET URL for key that is valid for lifetime, or ErrUnsupported.
	Presign(ctx context.Context, key string, lifetime time.Duration) (string, error)

	// Boundary returns the first offset greater than offset at which a Save may end. The caller keeps a copy of its hash
	// state at that offset. Boundary is a pure function.
	Boundary(offset int64) int64
	// Reserve returns how many part numbers an attempt may use to write length bytes (-1 if unknown) after p. It is
	// called before the first save, and again for each saved p with the remaining length. Reserve is a pure function.
	Reserve(p Progress, length int64) int32
}

// Writer writes the bytes of one attempt. It is not safe for concurrent use. The caller must call Close or Abandon.
type Writer interface {
	// Write blocks while the shared buffer is full. It returns the first error of any part that is being uploaded.
	io.Writer
	// Save returns the progress that is durable so far, without waiting for parts in flight. The progress ends at a
	// Boundary or where the attempt began. The fs driver syncs its file here. Save must not be called again until the
	// metadata store has accepted the previous result; writing may continue in the meantime.
	Save(ctx context.Context) (Progress, error)
	// Close makes all written bytes durable, including the tail, and ends the attempt even if it fails. ctx also applies
	// to the parts in flight.
	Close(ctx context.Context) (Progress, error)
	// Abandon cancels the attempt and waits for the parts in flight to stop. Unsaved bytes become garbage. Abandon is
	// idempotent and has no effect after Close.
	Abandon()
}

// Name identifies an attempt. All keys of the attempt start with it.
type Name struct {
	Epoch, Upload, Attempt string
}

// Attempt describes one request that writes to an upload: its name, starting point and part numbers.
type Attempt struct {
	Name
	// From is the upload's progress according to the metadata store. It is zero for a new upload.
	From Progress
	// PartBase is the first part number that the attempt may use if it continues the multipart upload of From.
	// Store.Reserve gives the count. A new multipart upload starts at 1.
	PartBase int32
	// Length is the number of bytes to be written, or -1 if unknown. A body that fits in one part needs no multipart
	// upload.
	Length int64
	// Chunk indicates that further attempts will probably append to this one.
	Chunk bool
	// Last indicates that Finish will follow, unless the attempt is interrupted.
	Last bool
	// CopyKey marks the attempt as the copy of an upload in another store, from which the caller can supply the tail again. An object
	// store then never reads bytes back: Close drops the tail, or stores it in its final form if Last is set. A new multipart
	// upload or object gets this key. A directory ignores the field.
	CopyKey string
}

// Progress describes the durable bytes of an upload, as recorded in the metadata store: the parts of one multipart
// upload, followed by plain objects. Together they hold the first Size bytes.
type Progress struct {
	Size         int64
	MultipartKey string
	MultipartID  string
	// Parts are in order. For Writer and Reserve, the first may summarize several parts with their last number and total
	// size.
	Parts []Part
	// Pieces are the plain objects that follow the parts. In an object store they hold at most one part. On fs there is one
	// more for each interrupted attempt.
	Pieces []Piece
	// Next is the part number that Finish may use for the tail.
	Next int32
	// Incremental allows the layouts that write each chunk only once, which nodes before command version 10 cannot read.
	// Without it, an attempt copies the last piece. The caller sets it in every Progress that it passes.
	Incremental bool
}

// Part is one part of a multipart upload.
type Part struct {
	Number   int32
	Size     int64
	ETag     string
	Checksum string
}

// Piece is a plain (not multipart) object that holds a range of an upload.
type Piece struct {
	Key    string
	Size   int64
	CRC32C uint32
}

// Finished describes the object that Finish produced.
type Finished struct {
	Key  string
	Size int64
	// Completed is true if the multipart upload became the object, so that it need not be aborted.
	Completed bool
}

// Object is an entry in a listing.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time
}

// Multipart is an open multipart upload.
type Multipart struct {
	Key, ID   string
	Initiated time.Time
}

// Objects stores small named objects, such as the ownership marker, with conditional writes. They are kept outside the
// epochs' prefixes. Versions are opaque, except for the suffix Unconditional. Use Archive for larger, immutable objects.
type Objects interface {
	// Get returns the object's body (at most 1 MiB) and version.
	Get(ctx context.Context, name string) (body []byte, version string, err error)
	// PutIfAbsent creates the object, or returns ErrExists.
	PutIfAbsent(ctx context.Context, name string, body []byte) (version string, err error)
	// PutIfMatch replaces the object if it has the given version. It returns ErrChanged if the version differs, and
	// ErrNotFound if the object does not exist.
	PutIfMatch(ctx context.Context, name string, body []byte, version string) (newVersion string, err error)
}

// MaxUnsaved is how many parts an attempt of unknown length may write between two accepted saves. Beyond that, a Writer
// returns ErrUnavailable instead of blocking.
const MaxUnsaved = 32
