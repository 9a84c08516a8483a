package meta

import (
	"bytes"
	"crypto/sha256"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The nodes share their counts of failed LDAP binds through compare-and-swap rows. Package api/auth enforces the limit,
// and writes rows only for entries that exist in the LDAP directory.

const (
	// maxFailedBindsSize limits an encoded row, in bytes.
	maxFailedBindsSize = 16 << 10
	// failedBindsSwept is the number of other rows that each write checks for expiry.
	failedBindsSwept = 4
)

func failedBindsKey(entry []byte) []byte { return append(prefixKey(nil, rangeFailedBinds), entry...) }

// FailedBinds returns the row of an LDAP directory entry, even if it has expired, or nil. entry is the SHA-256 of the
// entry's ID. The error is KIND_UNSUPPORTED until the cluster version supports these rows.
func (a Access) FailedBinds(entry [sha256.Size]byte) (*metav1.FailedBinds, error) {
	if err := needsVersion(version10, a.system); err != nil {
		return nil, err
	}
	if row := (&metav1.FailedBinds{}); a.r.read(failedBindsKey(entry[:]), row) {
		return row, nil
	}
	return nil, a.r.err
}

func (t accounts) swapFailedBinds(c *metav1.SwapFailedBinds) (*metav1.Result, error) {
	if len(c.GetEntry()) != sha256.Size || proto.Size(c.GetNext()) > maxFailedBindsSize {
		return nil, invalid(metav1.Noun_NOUN_SECRET, "failed binds: expected a SHA-256 and a row of at most %d bytes", maxFailedBindsSize)
	}
	row, err := t.tx.access().FailedBinds([sha256.Size]byte(c.GetEntry()))
	if err != nil {
		return nil, err
	}
	if !proto.Equal(row, c.GetSeen()) {
		return nil, conflict(metav1.Noun_NOUN_SECRET, "failed binds: another login has changed the count")
	}
	key := failedBindsKey(c.GetEntry())
	if c.GetNext() == nil {
		t.tx.del(key)
	} else {
		t.tx.put(key, c.GetNext())
	}
	t.sweepFailedBinds(key)
	return nil, nil
}

// sweepFailedBinds deletes the expired rows among the few that follow a key, so that no leader job is needed.
func (t accounts) sweepFailedBinds(after []byte) {
	var expired [][]byte
	checked := 0
	t.tx.scan(prefixKey(nil, rangeFailedBinds), after, func(k, value []byte) bool {
		if row := (&metav1.FailedBinds{}); t.tx.decode(k, value, row) && row.GetExpires() <= t.tx.wall {
			expired = append(expired, bytes.Clone(k))
		}
		checked++
		return checked < failedBindsSwept
	})
	for _, key := range expired {
		t.tx.del(key)
	}
}
