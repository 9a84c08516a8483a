package meta

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeCheckpoint byte = 0xf7 // SHA-256 of the job and the layer -> LayerCheckpoint

// checkpointFeature declares the command and the key range with which jobs record their progress within a large layer.
var checkpointFeature = feature{
	commands: []commandSpec{command(version10, nodesOnly, withContents(checkpoints.save))},
	ranges:   []keyRange{{rangeCheckpoint, "layer checkpoint", restoreDrop}}, // the original cluster may still continue the copies
}

const (
	// maxCheckpoints limits the rows, and maxCheckpointSize the bytes of one. The largest layer's list of parts fits.
	maxCheckpoints, maxCheckpointSize = 32, 900 << 10
	// checkpointLife is the time after which Azure discards the blocks of an unfinished copy.
	checkpointLife = 7 * 24 * hour
)

// checkpoints implements the command for layer checkpoints.
type checkpoints struct{ tx *contents }

func checkpointKey(id []byte) []byte { return append([]byte{rangeCheckpoint}, id...) }

// LayerCheckpoint returns the state that a job has saved, or nil. The error is KIND_UNSUPPORTED until the cluster version
// supports checkpoints.
func (v *View) LayerCheckpoint(id [sha256.Size]byte) ([]byte, error) {
	if err := needsVersion(version10, v.system); err != nil {
		return nil, err
	}
	row := &metav1.LayerCheckpoint{}
	v.read(checkpointKey(id[:]), row)
	return row.GetState(), v.err
}

func (t checkpoints) save(c *metav1.SaveLayerCheckpoint) (*metav1.Result, error) {
	if len(c.GetId()) != sha256.Size || len(c.GetState()) > maxCheckpointSize {
		return nil, invalid(metav1.Noun_NOUN_BLOB,
			"layer checkpoint: expected a SHA-256 and a state of at most %d bytes", maxCheckpointSize)
	}
	if id := c.GetUpload(); id != "" {
		u, err := uploads(t).uploadOf(id, "")
		if err != nil || u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
			return nil, noUpload(id)
		}
		uploads(t).recordStep(id, u)
	}
	key := checkpointKey(c.GetId())
	t.tx.del(key)
	t.tx.trimSaved(checkpointKey(nil), maxCheckpoints-1, checkpointLife, func() savedRow { return &metav1.LayerCheckpoint{} })
	if len(c.GetState()) > 0 {
		t.tx.put(key, &metav1.LayerCheckpoint{State: c.GetState(), Saved: t.tx.wall})
	}
	return nil, nil
}

// savedRow is a row with the wall time of its last change.
type savedRow interface {
	proto.Message
	GetSaved() int64
}

// trimSaved deletes the rows under a prefix that have not changed for life, and all but the keep most recently saved ones.
func (t *change) trimSaved(prefix []byte, keep int, life int64, newRow func() savedRow) {
	type entry struct {
		key   []byte
		saved int64
	}
	var all []entry
	t.scan(prefix, nil, func(key, value []byte) bool {
		row := newRow()
		ok := t.decode(key, value, row)
		all = append(all, entry{bytes.Clone(key), row.GetSaved()})
		return ok
	})
	slices.SortStableFunc(all, func(a, b entry) int { return cmp.Compare(b.saved, a.saved) })
	for i, e := range all {
		if i >= keep || e.saved+life <= t.wall {
			t.del(e.key)
		}
	}
}
