package meta

import (
	"bytes"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A client can supply a robot's secret, so a secret could return after its row was deleted, or under another robot's name. Since
// version 11, a robot secret is therefore retired for good when it is revoked, replaced by a rotation, or deleted after its expiry.
// Nodes generate all secrets of users, so those cannot return.

const rangeRetiredSecret byte = 0xb4 // name id -> Secret, with no field other than revoked

// SecretRetired reports whether a secret can no longer be given to any robot. After a rotation, its robot can still use it until it
// expires.
func (a Access) SecretRetired(id string) bool { return a.r.retiredSecret(id) != nil }

func (r *rows) retiredSecret(id string) *metav1.Secret {
	return lookup[metav1.Secret](r, nameKey(r.key[:0], rangeRetiredSecret, id))
}

// withRevocation returns the row of a secret, which may be nil. If the same secret was revoked for another robot, it returns a
// revoked copy.
func (r *rows) withRevocation(s SecretItem) *metav1.Secret {
	if s.Secret == nil || s.GetRevoked() != nil || !strings.HasPrefix(s.Subject, policy.KindRobot) {
		return s.Secret
	}
	revoked := r.retiredSecret(s.ID).GetRevoked()
	if revoked == nil {
		return s.Secret
	}
	row := proto.CloneOf(s.Secret)
	row.Revoked = revoked
	return row
}

// retire records that a robot's secret cannot be issued again, and its revocation if it has one.
func (t accounts) retire(s SecretItem) {
	if t.tx.system.GetVersion() < version11 || !strings.HasPrefix(s.Subject, policy.KindRobot) {
		return
	}
	t.tx.revokesAccess = true // A rotation with an overlap has no event for the secrets that it ends.
	if t.tx.retiredSecret(s.ID).GetRevoked() == nil {
		t.tx.put(nameKey(nil, rangeRetiredSecret, s.ID), &metav1.Secret{Revoked: s.GetRevoked()})
	}
}

// endedOrRotatedSecrets returns the stored robot secrets that have ended, or that a rotation has replaced.
func (a Access) endedOrRotatedSecrets(now int64) []SecretItem {
	var secrets []SecretItem
	newest := map[string]uint64{}
	_ = a.EachSecret("", func(s SecretItem) bool { // the error is kept in rows.err
		if strings.HasPrefix(s.Subject, policy.KindRobot) {
			secrets = append(secrets, s)
			newest[s.Subject] = max(newest[s.Subject], s.GetCreated().GetIndex())
		}
		return true
	})
	return slices.DeleteFunc(secrets, func(s SecretItem) bool {
		return !s.Ended(now) && s.GetCreated().GetIndex() == newest[s.Subject]
	})
}

// earlierSecrets returns the secrets that ended or were rotated before version 11. The stored events identify the revoked secrets
// of deleted robots. Settings.event_count limits that scan, and only the secrets of robots are held in memory.
func (a Access) earlierSecrets(now int64) []SecretItem {
	ended := a.endedOrRotatedSecrets(now)
	action, err := encoding.Marshal(&metav1.Event{Action: metav1.Action_ACTION_REVOKE_SECRET})
	a.r.fail(err)
	a.r.scan(prefixKey(nil, rangeEvent), nil, func(k, value []byte) bool {
		if !bytes.Contains(value, action) { // saves decoding nearly all events
			return true
		}
		e := &metav1.Event{}
		if a.r.decode(k, value, e) && e.GetAction() == metav1.Action_ACTION_REVOKE_SECRET &&
			strings.HasPrefix(e.GetSubject(), policy.KindRobot) {
			revoked := &metav1.Stamp{ClusterTime: e.GetClusterTime(), WallTime: e.GetWallTime(), Actor: e.GetActor()}
			ended = append(ended, SecretItem{e.GetSubject(), e.GetSecret(), &metav1.Secret{Revoked: revoked}})
		}
		return true
	})
	return ended
}

func (t accounts) retireEarlierSecrets() {
	for _, s := range t.tx.access().earlierSecrets(t.tx.wall) {
		t.retire(s)
	}
}
