package meta

import (
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The states of a storage key. A key that has a row is never given to another upload or digest (GC-5). A key without a
// row is unknown to the metadata store.
//
//	(none) ── save ──► uploading ── commit ──► live ── unneeded or replaced ─────────► condemned ── swept ──► (none)
//	   └───── commit ────────┼──────────────────▲                                         ▲
//	                         └── dropped, canceled, expired, lost a race ─────────────────┘
//
// Once its row is deleted, nothing can refer to a key again: its upload has ended, or has dropped the key and so has a
// newer revision than any request that saw it (GC-2).

// maxKey limits a storage key, in bytes. It is the limit of S3.
const maxKey = 1024

func (r *rows) object(store, key string) *metav1.Object {
	row := &metav1.Object{}
	if !r.read(objectKey(r.key[:0], store, key), row) {
		return nil
	}
	return row
}

// checkKey rejects a storage key that belongs to another upload, that another attempt may have written (BLOB-6), or that
// was used before (GC-5). It also rejects a new key of a sealed attempt (GC-11). attempt is empty for a commit.
func (t *contents) checkKey(store, id, attempt, key string) error {
	prefix := t.system.GetEpoch() + "/" + id + "/"
	if len(key) <= len(prefix) || len(key) > maxKey || !strings.HasPrefix(key, prefix) || hasNUL(key) ||
		(attempt != "" && !belongsToAttempt(attempt, key[len(prefix):])) {
		return invalid(metav1.Noun_NOUN_STORE,
			"storage key: got %q, expected %s<attempt>[.<n>] of this attempt, at most %d bytes", clip(key), prefix, maxKey)
	}
	switch s := t.object(store, key).GetState().(type) {
	case nil:
		if t.sealOf(key) != nil {
			return conflict(metav1.Noun_NOUN_UPLOAD, "storage key %s: its attempt has ended", clip(key))
		}
		return nil
	case *metav1.Object_Uploading:
		if s.Uploading.GetUpload() == id {
			return nil
		}
	}
	return conflict(metav1.Noun_NOUN_STORE, "storage key %s: was used before", clip(key))
}

// belongsToAttempt reports whether the last element of a storage key is the attempt's name, with or without a numeric
// suffix.
func belongsToAttempt(attempt, element string) bool {
	rest, ok := strings.CutPrefix(element, attempt)
	return ok && (rest == "" || rest[0] == '.')
}

func (t *contents) putUploading(store, key, id string) {
	t.put(objectKey(nil, store, key), &metav1.Object{State: &metav1.Object_Uploading{Uploading: &metav1.Uploading{Upload: id}}})
}

func (t *contents) putLive(store, key string, d Digest) {
	t.put(objectKey(nil, store, key), &metav1.Object{State: &metav1.Object_Live{Live: &metav1.Live{Digest: d.Bytes()}}})
	t.queueReplicaCopy(store, key, d)
}

// condemn marks a storage key for deletion. It is deleted only after the deletion delay, and when no backup references it
// (GC-6). multipart is the ID of a multipart upload to abort under the key, or "".
func (t *contents) condemn(store, key string, size int64, multipart string) {
	t.condemnAt(t.index, store, key, size, multipart)
}

// discard is condemn for a key that never was a layer's key. A restore drops all uploads, so no backup needs the key. From
// version 11 on, its deletion waits only for the delay.
func (t *contents) discard(store, key string, size int64, multipart string) {
	index := t.index
	if t.system.GetVersion() >= version11 {
		index = 0
	}
	t.condemnAt(index, store, key, size, multipart)
}

// wasNeverLive reports whether a key was marked for deletion without an index, because no backup needs it.
func wasNeverLive(c *metav1.Condemned) bool { return c.GetIndex() == 0 }

func (t *contents) condemnAt(index uint64, store, key string, size int64, multipart string) {
	row := &metav1.Condemned{Index: index, NotBefore: t.clock + t.settings().GetDeleteDelay(), Size: size}
	if old := t.object(store, key).GetCondemned(); old != nil {
		row.Size = max(size, old.GetSize())
		row.MultipartIds = old.GetMultipartIds()
	}
	if multipart != "" {
		row.MultipartIds = append(row.MultipartIds, multipart)
	}
	t.put(objectKey(nil, store, key), &metav1.Object{State: &metav1.Object_Condemned{Condemned: row}})
}

// Object returns the state of a storage key, or KIND_UNKNOWN.
func (v *View) Object(store, key string) (*metav1.Object, error) {
	row := v.object(store, key)
	return lookupResult(v, row, row != nil, metav1.Noun_NOUN_STORE, "storage key %s: not in the metadata store", clip(key))
}
