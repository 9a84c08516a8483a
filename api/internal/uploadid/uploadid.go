// Package uploadid creates and verifies the IDs of deferred uploads, which a client has started but which are not yet
// recorded in the metadata. Any node can tell from such an ID who started the upload, in which repository and when.
//
// An ID has the same form as any other upload ID: 16 bytes in hexadecimal. Six bytes are random, four hold the time in
// seconds, and six authenticate the rest. Forging an ID would only start an upload, which needs push permission anyway,
// or let an expired token do so.
package uploadid

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// The offsets of the fields in an ID, and its length.
const timeOffset, macOffset, length = 6, 10, 16

// Key is a key of the registry's tokens. The first of a list signs, and all verify.
type Key = struct {
	ID  string
	Key []byte
}

// New returns the ID of an upload that owner starts now.
func New(v *meta.View, keys []Key, repository, owner string) (string, error) {
	system, err := v.System()
	if err != nil {
		return "", err
	}
	id := make([]byte, timeOffset, length)
	_, _ = rand.Read(id) // crypto/rand never fails
	id = binary.BigEndian.AppendUint32(id, uint32(time.Now().Unix()))
	return hex.EncodeToString(append(id, sign(keys[0], id, system.GetEpoch(), repository, owner)...)), nil
}

// Started returns the time at which owner started the upload. It returns false if New did not return id for this cluster,
// repository and owner, or if the lifetime of an upload has passed since.
func Started(v *meta.View, keys []Key, repository, owner, id string) (time.Time, bool) {
	raw, err := hex.DecodeString(id)
	if err != nil || len(raw) != length || id != strings.ToLower(id) {
		return time.Time{}, false
	}
	started := time.Unix(int64(binary.BigEndian.Uint32(raw[timeOffset:])), 0)
	system, err := v.System()
	if err != nil || time.Since(started)-time.Second >= time.Duration(system.GetSettings().GetUploadLifetime()) { // started is rounded down
		return time.Time{}, false
	}
	for _, key := range keys {
		if hmac.Equal(raw[macOffset:], sign(key, raw[:macOffset], system.GetEpoch(), repository, owner)) {
			return started, true
		}
	}
	return time.Time{}, false
}

// sign ignores the prefix "user:" of the owner, which a user's name gets when the cluster's first access rules are set.
func sign(key Key, fields []byte, epoch, repository, owner string) []byte {
	mac := hmac.New(sha256.New, key.Key)
	// A hash never fails.
	_, _ = fmt.Fprintf(mac, "pontoon upload id\x00%x\x00%s\x00%s\x00%s",
		fields, epoch, repository, strings.TrimPrefix(owner, policy.KindUser))
	return mac.Sum(nil)[:length-macOffset]
}
