package meta

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A job that copies a large layer starts the ID of its upload with a hash of the work, so that another node can find the upload
// and continue it. The rest of the ID is random, because IDs are never used twice.

// UploadPrefix returns the first half of the ID for the uploads of a piece of work.
func UploadPrefix(work ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(work, "\x00")))
	return hex.EncodeToString(sum[:idLength/4])
}

// FurthestUpload returns the ID of the open upload with this prefix that has saved the most bytes, or "" if there is none.
func (v *View) FurthestUpload(prefix string) (id string, err error) {
	offset := int64(-1)
	for after, more := prefix, true; more; {
		var page []UploadItem
		if page, more, err = v.Uploads(after, 8); err != nil {
			return "", err
		}
		for _, u := range page {
			after = u.ID
			if !strings.HasPrefix(u.ID, prefix) {
				return id, nil
			}
			if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED &&
				v.ClusterTime() < u.GetExpires() && u.GetOffset() > offset {
				id, offset = u.ID, u.GetOffset()
			}
		}
	}
	return id, nil
}
