package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeUpload byte = 0x20 // name id -> Upload

// uploadFeature declares the commands and key ranges of uploads.
var uploadFeature = feature{
	commands: []commandSpec{
		command(versionOfStart, mayPush, withContents(uploads.openUpload), changesRepository),
		command(versionOfStart, mayPush, withContents(uploads.takeUpload), ignoresFreeze),
		command(versionOfStart, mayPush, withContents(uploads.saveUpload), ignoresFreeze),
		command(versionOfStart, mayPush, withContents(uploads.commitUpload), changesRepository),
		command(versionOfStart, mayPush, withContents(uploads.cancelUpload), ignoresFreeze),
		command(versionOfStart, nodesOnly, withContents(uploads.expireUploads), idempotent),
	},
	ranges: []keyRange{{rangeUpload, "upload", restoreDrop}},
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
)

// uploads implements the commands for uploads.
type uploads struct{ *contents }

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
		return nil, invalid(metav1.Noun_NOUN_DIGEST, "digest algorithm: got byte %d, expected that of sha256, sha512 or sha384", c.GetAlgorithm())
	}
	if err := checkName(metav1.Noun_NOUN_STORE, "store", c.GetStore()); err != nil {
		return nil, err
	}
	if err := t.checkWritable(c.GetRepository()); err != nil {
		return nil, err
	}
	return t.begin(c.GetId(), &metav1.Upload{Repository: c.GetRepository(), Store: c.GetStore(), Algorithm: c.GetAlgorithm()})
}

// begin writes the first row of an upload. It rejects an ID that an upload or a storage key still uses.
func (t uploads) begin(id string, u *metav1.Upload) (*metav1.Result, error) {
	keyPrefix := append(nameKey(nil, rangeObject, u.GetStore()), t.system.GetEpoch()+"/"+id+"/"...)
	if t.upload(id) != nil || t.hasPrefix(keyPrefix) {
		return nil, conflict(metav1.Noun_NOUN_UPLOAD, "upload %s: the id was used before", id)
	}
	u.Opened, u.NextPart, u.PartBase = t.stamp(), 1, 1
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
	u, err := t.uploadAt(c.GetId(), c.GetRepository(), c.GetRevision())
	if err != nil {
		return nil, err
	}
	if c.GetAttempt() == u.GetAttempt() {
		return nil, conflict(metav1.Noun_NOUN_UPLOAD, "upload %s: attempt %s is already writing it", c.GetId(), clip(c.GetAttempt()))
	}
	if err := u.reserve(firstUnusedPart(u.Upload), c.GetReserve()); err != nil {
		return nil, err
	}
	u.Attempt = c.GetAttempt()
	return t.recordStep(c.GetId(), u.Upload), nil
}

// firstUnusedPart returns the first part number that no attempt can have used. A request that completed the upload at
// this revision may have used next_part itself for the remaining pieces. Without a recorded multipart upload no numbers
// are shared, so an upload to a store without parts can have any number of chunks.
func firstUnusedPart(u *metav1.Upload) int32 {
	switch {
	case u.GetMultipartId() == "":
		return 1
	case len(u.GetPieces()) > 0:
		return u.GetNextPart() + 1
	}
	return u.GetNextPart()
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
		u := t.upload(id)
		if u == nil || t.clock < u.GetExpires() {
			continue
		}
		n++
		if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
			t.endUpload(id, u, metav1.UploadOutcome_UPLOAD_OUTCOME_EXPIRED, uploadEnd{})
			continue
		}
		t.del(nameKey(nil, rangeUpload, id))
		t.countUploads(-1)
	}
	return countResult(n, false), nil
}

// uploadStep is the row of an upload while a command changes it.
type uploadStep struct{ *metav1.Upload }

// reserve gives the attempt the part number base, and n more that it may use before its next save.
func (u uploadStep) reserve(base, n int32) error {
	if n < 0 || n > maxParts || base > maxParts || base+n > maxParts {
		return tooLarge(metav1.Noun_NOUN_UPLOAD, "upload: part numbers from %d with %d reserved, at most %d exist", base, n, maxParts)
	}
	u.PartBase, u.NextPart = base, base+n
	return nil
}

// uploadOf returns an upload of the repository, or KIND_UNKNOWN if it does not exist or has expired.
func (t uploads) uploadOf(id, repository string) (*metav1.Upload, error) {
	u := t.upload(id)
	if u == nil || u.GetRepository() != repository || t.clock >= u.GetExpires() ||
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
	if err := t.checkWritable(repository); err != nil {
		return uploadStep{}, err
	}
	return uploadStep{u}, nil
}

func noUpload(id string) *Error {
	return unknown(metav1.Noun_NOUN_UPLOAD, "upload %s: is not open in this repository", clip(id))
}

// recordStep writes an upload's row with a new revision and expiry, and returns the command's result.
func (t uploads) recordStep(id string, u *metav1.Upload) *metav1.Result {
	u.Revision = t.index
	u.Expires = t.clock + t.settings().GetUploadLifetime()
	t.put(nameKey(nil, rangeUpload, id), u)
	return &metav1.Result{Value: &metav1.Result_Upload{Upload: &metav1.UploadResult{Revision: t.index, PartBase: u.GetPartBase()}}}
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
		if !isKept(p.GetKey()) {
			t.condemn(u.GetStore(), p.GetKey(), p.GetSize(), "")
		}
	}
	if key := u.GetMultipartKey(); key != "" && !isKept(key) {
		multipart := u.GetMultipartId()
		if end.completed && key == end.key {
			multipart = ""
		}
		t.condemn(u.GetStore(), key, partsSize(u.GetParts()), multipart)
	}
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
	row := proto.CloneOf(t.system)
	row.Uploads += n
	t.putSystem(row)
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
