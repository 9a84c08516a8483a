package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeUpload byte = 0x20 // name id -> Upload

// uploadFeature declares the commands and key ranges of uploads.
var uploadFeature = feature{
	commands: []commandSpec{
		command(version1, mayPush, withContents(uploads.openUpload), changesRepository),
		command(version1, mayPush, withContents(uploads.takeUpload), ignoresFreeze),
		command(version1, mayPush, withContents(uploads.saveUpload), ignoresFreeze),
		command(version1, mayPush, withContents(uploads.commitUpload), changesRepository),
		command(version1, mayPush, withContents(uploads.cancelUpload), ignoresFreeze),
		command(version1, nodesOnly, withContents(uploads.expireUploads), idempotent),
	},
	ranges: []keyRange{
		{rangeUpload, "upload", restoreDrop},
		{rangePartPage, "part page", restoreDrop},
		{rangeSuperseded, "superseded piece", restoreDrop}, // the keys are in the old cluster's epoch
	},
}

// The states of an upload. Its revision is the log index of the last accepted step. Each step states the revision that it
// saw, so one of two concurrent writers is rejected.
//
//	(none) ── open ──► open ── take, save ──► open (revision and expiry advance)
//	                     ├── commit ──► committed ─┐
//	                     ├── cancel ──► canceled ──┼── until expiry, then ──► (none)
//	                     └── expire ──► expired ───┘
//
// An ended upload keeps its outcome, so that a repeated request gets the same response. An upload past its expiry counts
// as unknown, even before the leader job deletes it.

// Limits of an upload.
const (
	maxParts     = 10_000
	maxPieces    = 10_000
	maxHashState = 1 << 10
	idLength     = 32
	// unsavedParts is how many part numbers an attempt of unknown length reserves, however few it will use.
	unsavedParts = 32
)

// uploads implements the commands for uploads.
type uploads struct{ tx *contents }

func (r *rows) upload(id string) *metav1.Upload {
	row := &metav1.Upload{}
	if !r.read(nameKey(r.key[:0], rangeUpload, id), row) {
		return nil
	}
	return row
}

// openUpload records an upload before any of its data is stored (GC-1).
func (t uploads) openUpload(c *metav1.OpenUpload) (*metav1.Result, error) {
	if err := checkUploadID(c.GetId()); err != nil {
		return nil, err
	}
	if c.GetAlgorithm() > 0xff || algorithmOf(byte(c.GetAlgorithm())) == "" {
		return nil, invalid(metav1.Noun_NOUN_DIGEST,
			"digest algorithm: got byte %d, expected that of sha256, sha512 or sha384", c.GetAlgorithm())
	}
	if err := checkName(metav1.Noun_NOUN_STORE, "store", c.GetStore()); err != nil {
		return nil, err
	}
	if err := t.tx.checkWritable(c.GetRepository()); err != nil {
		return nil, err
	}
	return t.begin(c.GetId(), &metav1.Upload{Repository: c.GetRepository(), Store: c.GetStore(), Algorithm: c.GetAlgorithm()})
}

// begin writes the first row of an upload. It rejects an ID that an upload or a storage key still uses.
func (t uploads) begin(id string, u *metav1.Upload) (*metav1.Result, error) {
	keyPrefix := append(nameKey(nil, rangeObject, u.GetStore()), t.tx.system.GetEpoch()+"/"+id+"/"...)
	if t.tx.upload(id) != nil || t.tx.hasPrefix(keyPrefix) {
		return nil, conflict(metav1.Noun_NOUN_UPLOAD, "upload %s: the id was used before", id)
	}
	u.Opened, u.NextPart, u.PartBase = t.tx.stamp(), 1, 1
	t.countUploads(1)
	return t.recordStep(id, u), nil
}

func checkUploadID(id string) error {
	if !isUploadID(id) {
		return invalid(metav1.Noun_NOUN_UPLOAD, "upload id: got %q, expected %d lowercase hexadecimal digits", clip(id), idLength)
	}
	return nil
}

// takeUpload hands an upload to a new attempt. The revision of earlier attempts becomes stale, and the new base is above
// all part numbers that they may have used (BLOB-6).
func (t uploads) takeUpload(c *metav1.TakeUpload) (*metav1.Result, error) {
	if err := checkName(metav1.Noun_NOUN_UPLOAD, "attempt", c.GetAttempt()); err != nil {
		return nil, err
	}
	u, err := t.stepAt(c.GetId(), c.GetRepository(), c.GetRevision(), c.GetIncremental())
	if err != nil {
		return nil, err
	}
	if c.GetAttempt() == u.GetAttempt() {
		return nil, conflict(metav1.Noun_NOUN_UPLOAD, "upload %s: attempt %s is already writing it", c.GetId(), clip(c.GetAttempt()))
	}
	if err := u.take(c.GetAttempt(), c.GetReserve()); err != nil {
		return nil, err
	}
	return t.recordStep(c.GetId(), u.Upload), nil
}

// take hands the upload to an attempt, with n part numbers that no earlier attempt has reserved. Without a recorded
// multipart upload no numbers are shared.
//
// A request that completed the upload at this revision may have used next_part itself for the remaining pieces. Skipping
// that number costs one for each chunk, so an incremental step reuses it. That is safe, because the late part holds only
// accepted bytes from the same offset. If it replaces the new part, it is either identical or shorter, and the store
// then rejects its ETag or the object has the wrong length (BLOB-6).
func (u uploadStep) take(attempt string, n int32) error {
	base := u.GetNextPart()
	switch {
	case u.GetMultipartId() == "":
		base = 1
	case len(u.GetPieces()) > 0 && !u.incremental:
		base++
	}
	u.Attempt = attempt
	return u.reserve(base, n)
}

// cancelUpload ends an upload and marks everything that it stored for deletion.
func (t uploads) cancelUpload(c *metav1.CancelUpload) (*metav1.Result, error) {
	u, err := t.uploadOf(c.GetId(), c.GetRepository())
	if err != nil {
		return nil, err
	}
	switch u.GetOutcome() {
	case metav1.UploadOutcome_UPLOAD_OUTCOME_CANCELLED:
		return nil, nil
	case metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED:
		t.endUpload(c.GetId(), u, metav1.UploadOutcome_UPLOAD_OUTCOME_CANCELLED, uploadEnd{})
		t.tx.keepIfInherited(u)
		return nil, nil
	}
	return nil, noUpload(c.GetId())
}

// expireUploads ends the listed uploads that have expired by cluster time, and deletes those that had already ended. It
// checks each expiry again, because the sender may be a deposed leader (CLUSTER-3).
func (t uploads) expireUploads(c *metav1.ExpireUploads) (*metav1.Result, error) {
	if err := checkLength("uploads", len(c.GetIds())); err != nil {
		return nil, err
	}
	var n int64
	for _, id := range c.GetIds() {
		u := t.tx.upload(id)
		if u == nil || t.tx.clock < u.GetExpires() {
			continue
		}
		n++
		if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
			t.endUpload(id, u, metav1.UploadOutcome_UPLOAD_OUTCOME_EXPIRED, uploadEnd{})
			t.tx.keepIfInherited(u)
			continue
		}
		t.tx.del(nameKey(nil, rangeUpload, id))
		t.countUploads(-1)
	}
	return countResult(n, false), nil
}

// uploadStep is the row of an upload while a command changes it.
type uploadStep struct {
	*metav1.Upload
	// incremental is the command's field of that name.
	incremental bool
}

// reserve gives the attempt the part number base, and n more that it may use before its next save.
func (u uploadStep) reserve(base, n int32) error {
	end := int32(maxParts) // the last number is kept for the remaining pieces
	if u.incremental {
		end++ // saveUpload checks that they have a number
		if n <= unsavedParts {
			n = min(n, end-base)
		}
	}
	if n < 0 || n > end-base {
		return tooLarge(metav1.Noun_NOUN_UPLOAD, "upload: part numbers from %d with %d reserved, at most %d exist", base, n, maxParts)
	}
	u.PartBase, u.NextPart = base, base+n
	return nil
}

// uploadOf returns an upload of the repository, or KIND_UNKNOWN if it does not exist or has expired.
func (t uploads) uploadOf(id, repository string) (*metav1.Upload, error) {
	u := t.tx.upload(id)
	if u == nil || u.GetRepository() != repository || t.tx.clock >= u.GetExpires() ||
		u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_EXPIRED {
		return nil, noUpload(id)
	}
	return u, nil
}

// uploadAt returns an upload that is open at the expected revision (GC-2).
func (t uploads) uploadAt(id, repository string, revision uint64) (uploadStep, error) {
	u, err := t.uploadOf(id, repository)
	if err != nil {
		return uploadStep{}, err
	}
	if u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
		return uploadStep{}, noUpload(id)
	}
	if u.GetRevision() != revision {
		return uploadStep{}, conflict(metav1.Noun_NOUN_UPLOAD,
			"upload %s: another request has written it: expected revision %d, it is %d", id, revision, u.GetRevision())
	}
	if err := t.tx.checkWritable(repository); err != nil {
		return uploadStep{}, err
	}
	return uploadStep{Upload: u}, nil
}

// stepAt is like uploadAt, for a command with the field incremental.
func (t uploads) stepAt(id, repository string, revision uint64, incremental bool) (uploadStep, error) {
	if incremental {
		if err := needsVersion(version10, t.tx.system); err != nil {
			return uploadStep{}, err
		}
	}
	u, err := t.uploadAt(id, repository, revision)
	u.incremental = incremental
	return u, err
}

func noUpload(id string) *Error {
	return unknown(metav1.Noun_NOUN_UPLOAD, "upload %s: is not open in this repository", clip(id))
}

// recordStep writes an upload's row with a new revision and expiry, and returns the command's result.
func (t uploads) recordStep(id string, u *metav1.Upload) *metav1.Result {
	u.Revision = t.tx.index
	u.Expires = t.tx.clock + t.tx.settings().GetUploadLifetime()
	t.tx.put(nameKey(nil, rangeUpload, id), u)
	return &metav1.Result{Value: &metav1.Result_Upload{Upload: &metav1.UploadResult{Revision: t.tx.index, PartBase: u.GetPartBase()}}}
}

// uploadEnd holds the digest, size and storage key that an upload committed. kept is true if the key becomes the blob's.
// completed is true if the multipart upload under the key was completed.
type uploadEnd struct {
	digest          Digest
	size            int64
	key             string
	kept, completed bool
}

// endUpload records the outcome of an upload, and marks all its storage keys for deletion except a kept one.
func (t uploads) endUpload(id string, u *metav1.Upload, outcome metav1.UploadOutcome, end uploadEnd) {
	isKept := func(key string) bool { return end.kept && key == end.key }
	for _, p := range u.GetPieces() {
		switch {
		case end.key != "" && p.GetKey() != end.key:
			t.supersede(u.GetStore(), p)
		case !isKept(p.GetKey()):
			t.tx.discard(u.GetStore(), p.GetKey(), p.GetSize(), "")
		}
	}
	t.dropPartPages(id, u)
	if key := u.GetMultipartKey(); key != "" && !isKept(key) {
		multipart := u.GetMultipartId()
		if end.completed && key == end.key {
			multipart = ""
		}
		t.tx.discard(u.GetStore(), key, partsSize(u.GetParts()), multipart)
	}
	t.endSecondCopy(id, u, end)
	if outcome == metav1.UploadOutcome_UPLOAD_OUTCOME_CANCELLED {
		quotas(t).refund(u.GetRepository(), u.GetOffset())
	}
	row := &metav1.Upload{
		Repository: u.GetRepository(), Store: u.GetStore(), Opened: u.GetOpened(), Attempt: u.GetAttempt(),
		Outcome: outcome, Digest: end.digest.Bytes(), Size: end.size,
	}
	t.recordStep(id, row)
}

func partsSize(parts []*metav1.Part) (n int64) {
	for _, p := range parts {
		n += p.GetSize()
	}
	return n
}

func isUploadID(s string) bool {
	for i := range len(s) {
		if c := s[i]; (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return len(s) == idLength
}

// countUploads adds n to the cluster's count of upload rows.
func (t uploads) countUploads(n int64) {
	row := proto.CloneOf(t.tx.system)
	row.Uploads += n
	t.tx.putSystem(row)
}

// Upload returns an upload, or KIND_UNKNOWN. An ended upload is returned, with its outcome, until it expires.
func (v *View) Upload(id string) (*metav1.Upload, error) {
	u := v.upload(id)
	return lookupResult(v, u, u != nil && v.ClusterTime() < u.GetExpires(), metav1.Noun_NOUN_UPLOAD, "upload %s: not found", clip(id))
}

// UploadItem is an upload with its ID.
type UploadItem struct {
	ID string
	*metav1.Upload
}

// Uploads lists at most n uploads whose IDs sort after the given one, including expired uploads.
func (v *View) Uploads(after string, n int) (rows []UploadItem, more bool, err error) {
	prefix := prefixKey(nil, rangeUpload)
	return list(&v.rows, prefix, afterName(prefix, after), n, func(rest, value []byte) (UploadItem, bool) {
		it := UploadItem{Upload: &metav1.Upload{}}
		it.ID, _ = cutName(rest)
		return it, v.decode(rest, value, it.Upload)
	})
}

// IncrementalUploads reports whether the cluster version supports the field incremental of the upload commands, and the
// storage layouts that go with it.
func (v *View) IncrementalUploads() bool { return v.system.GetVersion() >= version10 }
