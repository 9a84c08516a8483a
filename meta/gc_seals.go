package meta

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeSeal byte = 0x2a // name batch -> Seal

// sealFeature declares the command and the key range that prove an orphan to be garbage in every copy of the cluster (GC-11).
//
// A batch is the numbered write attempts of one process. Once an attempt is sealed, Apply records no new key of it. A history with
// the seal therefore has every command that first recorded one of its keys.
var sealFeature = feature{
	commands: []commandSpec{command(SealVersion, nodesOnly, (*txn).sealBatch, idempotent)},
	ranges:   []keyRange{{rangeSeal, "seal", restoreKeep}},
}

const (
	// SealVersion is the first cluster version that supports seals and the release of leftovers.
	SealVersion = version12
	// MaxRunningAttempts limits the attempts that a seal leaves out.
	MaxRunningAttempts = 1000
	// maxSeals and sealLife limit the rows. The orphans of a dropped seal become leftovers.
	maxSeals, sealLife = 1000, 2 * 365 * 24 * hour
)

// AttemptPrefix returns the start of the name of a batch's attempt. batch consists of hexadecimal digits, and numbers start at 1.
func AttemptPrefix(batch string, number uint64) string { return fmt.Sprintf("%sn%dn", batch, number) }

func (r *rows) seal(batch string) *metav1.Seal {
	return lookup[metav1.Seal](r, nameKey(r.key[:0], rangeSeal, batch))
}

// sealOf returns the seal that covers the attempt of a storage key, or nil.
func (r *rows) sealOf(key string) *metav1.Seal {
	batch, rest, _ := strings.Cut(key[strings.LastIndexByte(key, '/')+1:], "n")
	digits, _, found := strings.Cut(rest, "n")
	number, err := strconv.ParseUint(digits, 10, 64)
	if !found || err != nil {
		return nil
	}
	row := r.seal(batch)
	if number > row.GetThrough() || slices.Contains(row.GetRunning(), number) {
		return nil
	}
	return row
}

func (t *txn) sealBatch(c *metav1.SealBatch) (*metav1.Result, error) {
	if !isEpoch(c.GetBatch()) || uint64(len(c.GetRunning())) > min(c.GetThrough(), MaxRunningAttempts) {
		return nil, invalid(metav1.Noun_NOUN_STORE,
			"seal: expected the ID of a batch and at most %d of its attempts", MaxRunningAttempts)
	}
	ended := func(s *metav1.Seal) uint64 { return s.GetThrough() - uint64(len(s.GetRunning())) }
	old := t.seal(c.GetBatch())
	row := &metav1.Seal{Through: c.GetThrough(), Running: c.GetRunning(), Index: t.index, Saved: t.wall}
	if ended(row) <= ended(old) { // A delayed command must not reopen an attempt.
		return nil, nil
	}
	if old == nil {
		t.trimSaved(prefixKey(nil, rangeSeal), maxSeals-1, sealLife, func() savedRow { return &metav1.Seal{} })
	}
	t.put(nameKey(nil, rangeSeal, c.GetBatch()), row)
	return nil, nil
}

// keepIfInherited turns the object of an abandoned upload into a leftover if the upload was opened in an earlier timeline.
// This cluster may be a clone, whose original has committed that object as a layer. Only a first piece can become one.
func (t *contents) keepIfInherited(u *metav1.Upload) {
	key := u.GetMultipartKey()
	if key == "" && len(u.GetPieces()) > 0 {
		key = u.GetPieces()[0].GetKey()
	}
	if key == "" || !t.precedesTimeline(u.GetOpened().GetIndex()) {
		return
	}
	if row := t.object(u.GetStore(), key); row.GetCondemned() != nil {
		row.GetCondemned().LeftoverSince = t.index
		t.put(objectKey(nil, u.GetStore(), key), row)
	}
}

// OrphanRelease returns the log index of a command that allows deleting a key without a row: the seal of its attempt, or an
// operator's release of the leftovers that does not precede since. It returns 0 for a leftover, which must be kept (GC-11).
// since and now are wall times in nanoseconds.
func (v *View) OrphanRelease(key string, since, now int64) (uint64, error) {
	if seal := v.sealOf(key); seal != nil {
		return seal.GetIndex(), v.err
	}
	release := v.collection().GetLeftoversReleased()
	// Cluster time does not jump, so a leader whose wall clock was ahead has not released future objects.
	byClusterTime := now - (v.ClusterTime() - release.GetClusterTime())
	if since > min(release.GetWallTime(), byClusterTime) {
		return 0, v.err
	}
	return release.GetIndex(), v.err
}
