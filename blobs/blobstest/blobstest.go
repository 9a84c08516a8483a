// Package blobstest provides the conformance suite for implementations of blobs.Store, and stores for other packages'
// tests: a real S3 server (StartS3, NewS3), a proxy that imitates other S3 services (Speak), the Azure emulator
// (StartAzurite), and fault injection (Faulty).
//
// The suite tests the guarantees of package blobs, using several Store values over the same storage as nodes. It covers
// uploads split across attempts in various ways, stale writers, lost responses and corrupted tails. It does not cover
// power failures or servers that violate their own guarantees.
package blobstest

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Fixture describes one empty storage backend to the suite. It must stop its goroutines in t.Cleanup, because the suite
// checks for leaks.
type Fixture struct {
	// Nodes holds at least two stores over the same storage. They may be the same value.
	Nodes []blobs.Store
	// Objects use the same storage. It is nil if the store does not implement blobs.Objects.
	Objects []blobs.Objects
	// Archives use the same storage. It is nil if the store has no archive.
	Archives []blobs.Archive
	// CAFile holds the certificate of the TLS server that presigned URLs point to.
	CAFile string
	// Part is the size of the first part, or the first Boundary. The suite tests sizes around it.
	Part int64
	// Multipart is true if layers larger than Part use multipart uploads.
	Multipart bool
	// KeepsParts is true if the store can neither list nor abort multipart uploads, because the service discards their parts.
	KeepsParts bool
	// MayHideUploads is true if the service may list no multipart uploads under a prefix, like MinIO.
	MayHideUploads bool
	// ListsByDirectory is true if the server lists names in the order of a directory walk. That is also the order of the names
	// that Pontoon uses, in which no directory's name is the beginning of its sibling's.
	ListsByDirectory bool
	// Racers is the number of concurrent writes to one object. Default: 16.
	Racers int
	// Damage changes one byte of a stored object, bypassing the store. If it is nil, the tests that need it do not run.
	Damage func(t *testing.T, key string)
	// Heap limits heap growth, in bytes, while Stream bytes are transferred. Live data may use half of it, because the
	// garbage collector lets the heap double. A Heap of 0 marks an in-memory store, and a Stream of 0 skips the memory
	// test.
	Heap, Stream int64
}

// Run runs the suite, with a new Fixture for each subtest.
func Run(t *testing.T, fixture func(t *testing.T) Fixture) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			before := goleak.IgnoreCurrent()
			t.Cleanup(func() { goleak.VerifyNone(t, before) }) // runs after the fixture's cleanup
			c.run(t, fixture(t))
		})
	}
}

const cannotDamage = "objects of this store are not damaged on purpose"

// notRun returns omit. If that is true, it logs why the test does not run.
func notRun(t *testing.T, omit bool, reason string) bool {
	if omit {
		t.Logf("NOT RUN: %s: %s", t.Name(), reason)
	}
	return omit
}

var cases = []struct {
	name string
	run  func(*testing.T, Fixture)
}{
	{"AnySizeRoundTrips", testAnySize},
	{"AnyChunkSizeOverManyNodesRoundTrips", testAnyChunkSize},
	{"IncrementalChunksRoundTrip", testIncrementalChunks},
	{"IncrementalPausedWriterChangesNothing", testIncrementalPausedWriter},
	{"DamagedKeptPieceIsNoticed", testDamagedKeptPiece},
	{"RangesAreWhatWasAsked", testRanges},
	{"AbsentKeysAreNotFound", testAbsentKeys},
	{"ResumeAfterSaveWithoutClose", testResumeAfterSave},
	{"SavesEndAtBoundariesOrWhereTheAttemptBegan", testSavesEndAtBoundaries},
	{"PausedWriterWokenAfterCommitChangesNothing", testPausedWriter},
	{"PausedWriterOfACommittedSaveChangesNothing", testPausedWriterOfCommittedSave},
	{"BytesOfARefusedSaveAreNotInTheLayer", testRejectedSave},
	{"TwoWritersOfOneUploadDoNotMix", testTwoWriters},
	{"EndedWritersRefuse", testEndedWriters},
	{"AbandonedBytesAreNotInTheWay", testAbandoned},
	{"GapsInPartNumbersAreFine", testPartNumberGaps},
	{"WrongETagIsRefused", testWrongETag},
	{"TooManyUnsavedPartsAreAnError", testTooManyUnsaved},
	{"DamagedTailIsNoticed", testDamagedTail},
	{"WrongProgressIsRefused", testWrongProgress},
	{"FinishTwiceAnswersTheSameBytes", testFinishTwice},
	{"FinishAfterLostAnswerElsewhere", testFinishOnOtherNode},
	{"AbortEndsAMultipart", testAbort},
	{"AbortKeepsAFinishedLayer", testAbortAfterFinish},
	{"DeleteOfAbsentKeysIsNoError", testDelete},
	{"ListIsInKeyOrder", testListOrder},
	{"ListMultipartsNamesOpenOnes", testListMultiparts},
	{"PresignedURLServesTheBytes", testPresign},
	{"ObjectsChangeOnlyWhenTheConditionHolds", testObjects},
	{"ObjectsAreNotCreatedByIfMatch", testAbsentObject},
	{"ObjectsHaveOneWinner", testObjectsRace},
	{"ArchivesKeepWhatIsPutOnce", testArchive},
	{"ArchivesListInTheOrderOfNames", testArchiveOrder},
	{"ArchivesHaveOneWinner", testArchiveRace},
	{"PutKeyIsAtomic", testPutKey},
	{"AppendKeyContinuesAndIsAtomic", testAppendKey},
	{"UploadsAtOnceDoNotMix", testConcurrentUploads},
	{"EndedContextsEndCalls", testCanceledContext},
	{"MemoryDoesNotGrowWithTheLayer", testMemory},
}

// Ledger simulates the metadata store's record of one upload: the last accepted progress, the revision, and the first
// unreserved part number. It is not safe for concurrent use.
type Ledger struct {
	Progress blobs.Progress
	Revision int
	// base is the first part number of the attempt that last called Take or Save.
	base, next int32
	upload     string
	attempts   int
}

// NewLedger returns the record of a new upload with a random ID.
func NewLedger() *Ledger {
	return &Ledger{upload: randomName(), base: 1, next: 1}
}

// Name returns the name of a new attempt.
func (l *Ledger) Name() blobs.Name {
	l.attempts++
	return blobs.Name{Epoch: "e1", Upload: l.upload, Attempt: fmt.Sprintf("a%03d%s", l.attempts, randomName()[:8])}
}

// Take starts an attempt as the API layer does, superseding all earlier attempts.
func (l *Ledger) Take(s blobs.Store, length int64) blobs.Attempt {
	l.Revision++
	// As in the real metadata store, skip a number if an earlier Finish may have used it for the tail.
	switch {
	case l.Progress.MultipartID == "":
		l.base = 1
	case len(l.Progress.Pieces) > 0 && !l.Progress.Incremental:
		l.base = l.next + 1
	default:
		l.base = l.next
	}
	l.next = l.base + s.Reserve(l.Progress, length)
	return blobs.Attempt{Name: l.Name(), From: l.Progress, PartBase: l.base, Length: length}
}

// Save accepts p and reserves further part numbers, like the SaveUpload command.
func (l *Ledger) Save(p blobs.Progress, reserve int32) {
	l.Revision++
	if p.MultipartID != l.Progress.MultipartID {
		l.base = 1
	}
	p.Incremental = l.Progress.Incremental
	l.Progress = p
	l.next = l.base
	if n := len(p.Parts); n > 0 {
		l.next = max(l.base, p.Parts[n-1].Number+1)
	}
	l.next += reserve
	l.Progress.Next = l.next
}

func randomName() string {
	var b [16]byte
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	return hex.EncodeToString(b[:])
}

// Bytes returns n deterministic pseudorandom bytes.
func Bytes(n int64) []byte {
	b := make([]byte, n)
	randomStream(n).XORKeyStream(b, b)
	return b
}

// randomStream returns a deterministic byte stream for seed. It uses AES because the suite generates gigabytes, even
// under the race detector, and processors accelerate AES.
func randomStream(seed int64) cipher.Stream {
	var key, iv [aes.BlockSize]byte
	binary.LittleEndian.PutUint64(key[:], uint64(seed))
	block, err := aes.NewCipher(key[:])
	if err != nil {
		panic(err) // unreachable: the key length is valid
	}
	return cipher.NewCTR(block, iv[:])
}

// timeout limits each test of the suite.
const timeout = 2 * time.Minute

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// put writes data in one attempt and saves the progress in l.
func put(ctx context.Context, t *testing.T, s blobs.Store, l *Ledger, data []byte, length int64) {
	t.Helper()
	w, err := s.Writer(ctx, l.Take(s, length))
	if err != nil {
		t.Fatalf("Writer: %v", err)
	}
	write(t, w, data)
	p, err := w.Close(ctx)
	if err != nil {
		t.Fatalf("Close: %v", err)
	}
	if want := l.Progress.Size + int64(len(data)); p.Size != want {
		t.Fatalf("Close returned %d bytes, want %d", p.Size, want)
	}
	if err := p.Validate(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	l.Save(p, 0)
}

// write writes data in chunks of an odd size.
func write(t *testing.T, w io.Writer, data []byte) {
	t.Helper()
	for len(data) > 0 {
		n := min(len(data), 1<<20-7)
		if _, err := w.Write(data[:n]); err != nil {
			t.Fatalf("Write: %v", err)
		}
		data = data[n:]
	}
}

// finish finishes the upload and checks that the stored object equals data.
func finish(ctx context.Context, t *testing.T, s blobs.Store, l *Ledger, data []byte) blobs.Finished {
	t.Helper()
	f, err := s.Finish(ctx, l.Name(), l.Progress)
	if err != nil {
		t.Fatalf("Finish: %v", err)
	}
	if f.Size != int64(len(data)) {
		t.Fatalf("Finish returned %d bytes, want %d", f.Size, len(data))
	}
	checkStored(ctx, t, s, f.Key, data)
	return f
}

// checkStored checks that the object at key equals data.
func checkStored(ctx context.Context, t *testing.T, s blobs.Store, key string, data []byte) {
	t.Helper()
	if err := compare(ctx, s, key, 0, -1, data); err != nil {
		t.Fatal(err)
	}
	if size, err := s.Stat(ctx, key); err != nil || size != int64(len(data)) {
		t.Fatalf("Stat = %d, %v, want %d", size, err, len(data))
	}
}

// compare returns an error if length bytes of the object at key, starting at offset, differ from want.
func compare(ctx context.Context, s blobs.Store, key string, offset, length int64, want []byte) error {
	r, err := s.Open(ctx, key, offset, length)
	if err != nil {
		return fmt.Errorf("open %s (%d, %d): %w", key, offset, length, err)
	}
	err = compareStream(r, want)
	if err := errors.Join(err, r.Close()); err != nil {
		return fmt.Errorf("read %s (%d, %d): %w", key, offset, length, err)
	}
	return nil
}

// compareStream compares r with want in chunks, because allocating a buffer for all of r costs more than reading it.
func compareStream(r io.Reader, want []byte) error {
	buf := make([]byte, 128<<10)
	for at := 0; ; {
		n, err := r.Read(buf)
		if n > len(want)-at || !bytes.Equal(buf[:n], want[at:at+n]) {
			return fmt.Errorf("the %d bytes from %d on are not those that were written, %d", n, at, len(want))
		}
		at += n
		switch {
		case errors.Is(err, io.EOF) && at == len(want):
			return nil
		case errors.Is(err, io.EOF):
			return fmt.Errorf("%d bytes came, want %d", at, len(want))
		case err != nil:
			return err
		}
	}
}

// saveUntil polls Save until at least size bytes are durable.
func saveUntil(ctx context.Context, t *testing.T, w blobs.Writer, size int64) blobs.Progress {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		p, err := w.Save(ctx)
		if err != nil {
			t.Fatalf("Save: %v", err)
		}
		if p.Size >= size {
			return p
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("Save returned %d bytes, want %d", p.Size, size)
		}
	}
}

// listKeys returns the keys that List yields, and checks their order.
func listKeys(ctx context.Context, t *testing.T, s blobs.Store, prefix, after string) []string {
	t.Helper()
	var all []string
	for o, err := range s.List(ctx, prefix, after) {
		if err != nil {
			t.Fatalf("List: %v", err)
		}
		all = append(all, o.Key)
	}
	if !slices.IsSorted(all) {
		t.Fatalf("List is not in key order: %q", all)
	}
	return all
}
