package meta

import (
	"crypto/sha256"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeMirrorUpload byte = 0xa4 // name mirror, SHA-256 of the target repository and blob -> MirrorUpload

// mirrorUploadFeature declares the command and the key range of the unfinished uploads of push mirrors.
var mirrorUploadFeature = feature{
	commands: []commandSpec{command(version10, nodesOnly, withChange(mirrorUploads.save))},
	ranges:   []keyRange{{rangeMirrorUpload, "mirror upload", restoreDrop}}, // the original cluster may still use the sessions
}

const (
	// maxMirrorUploads limits the rows of one mirror, and maxMirrorUploadSize the bytes of one session.
	maxMirrorUploads, maxMirrorUploadSize = 64, 16 << 10
	// mirrorUploadLife is the time after which Distribution purges an upload by default.
	mirrorUploadLife = 7 * 24 * hour
)

// mirrorUploads implements the command for the unfinished uploads of push mirrors.
type mirrorUploads struct{ tx *change }

func mirrorUploadKey(mirror string, id []byte) []byte {
	return append(nameKey(nil, rangeMirrorUpload, mirror), id...)
}

// MirrorUpload returns the encrypted session of a mirror's unfinished upload, or nil. The error is KIND_UNSUPPORTED until
// the cluster version supports these rows.
func (v *View) MirrorUpload(mirror string, id [sha256.Size]byte) ([]byte, error) {
	if err := needsVersion(version10, v.system); err != nil {
		return nil, err
	}
	row := &metav1.MirrorUpload{}
	v.read(mirrorUploadKey(mirror, id[:]), row)
	return row.GetSealed(), v.err
}

func (t mirrorUploads) save(c *metav1.SaveMirrorUpload) (*metav1.Result, error) {
	switch {
	case len(c.GetId()) != sha256.Size || len(c.GetSealed()) > maxMirrorUploadSize:
		return nil, badMirror("upload of a replication rule: expected a SHA-256 and a session of at most %d bytes", maxMirrorUploadSize)
	case t.tx.mirror(c.GetMirror()) == nil:
		return nil, unknown(metav1.Noun_NOUN_MIRROR, "replication rule %s: not found", clip(c.GetMirror()))
	}
	key := mirrorUploadKey(c.GetMirror(), c.GetId())
	t.tx.del(key)
	t.trim(c.GetMirror(), maxMirrorUploads-1)
	if len(c.GetSealed()) > 0 {
		t.tx.put(key, &metav1.MirrorUpload{Sealed: c.GetSealed(), Saved: t.tx.wall})
	}
	return nil, nil
}

// trim deletes a mirror's expired rows, and all but the keep most recently saved ones.
func (t mirrorUploads) trim(mirror string, keep int) {
	t.tx.trimSaved(mirrorUploadKey(mirror, nil), keep, mirrorUploadLife, func() savedRow { return &metav1.MirrorUpload{} })
}
