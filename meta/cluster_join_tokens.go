package meta

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"
	"strings"
	"unicode"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeJoinToken byte = 0xbd // name id -> JoinToken

// joinTokenFeature declares the commands, key range and events of join tokens. No logged-in user can create a token, because
// the cluster secret that it leads to is more powerful than any role.
var joinTokenFeature = feature{
	commands: []commandSpec{
		command(version11, nodesOnly, (*txn).createJoinToken),
		command(version11, nodesOnly, (*txn).redeemJoinToken),
		command(version11, adminOfAll, (*txn).revokeJoinToken),
	},
	ranges: []keyRange{{rangeJoinToken, "join token", restoreDrop}}, // a restore must not revive a used token
	actions: actionNames{
		metav1.Action_ACTION_CREATE_JOIN_TOKEN: "jointoken.create",
		metav1.Action_ACTION_REDEEM_JOIN_TOKEN: "jointoken.redeem",
		metav1.Action_ACTION_REVOKE_JOIN_TOKEN: "jointoken.revoke",
	},
}

const (
	maxJoinTokens        = 100
	maxJoinTokenLifetime = 24 * hour
	maxJoiningHostBytes  = 253
)

// JoinTokenItem is a join token with its ID.
type JoinTokenItem struct {
	ID string
	*metav1.JoinToken
}

func joinTokenKey(id string) []byte { return nameKey(nil, rangeJoinToken, id) }

func (r *rows) joinTokens() (all []JoinTokenItem) {
	r.scan([]byte{rangeJoinToken}, nil, func(k, value []byte) bool {
		id, _ := cutName(k[1:])
		row := &metav1.JoinToken{}
		all = append(all, JoinTokenItem{id, row})
		return r.decode(k, value, row)
	})
	return all
}

// createJoinToken also deletes the expired tokens, so that no leader job is needed.
func (t *txn) createJoinToken(c *metav1.CreateJoinToken) (*metav1.Result, error) {
	if len(c.GetSha256()) != sha256.Size {
		return nil, invalid(metav1.Noun_NOUN_SECRET, "join token: expected a SHA-256")
	}
	if lifetime := c.GetLifetime(); lifetime < second || lifetime > maxJoinTokenLifetime {
		return nil, invalidField(metav1.Noun_NOUN_SECRET, "lifetime", "must be from 1s to 24h")
	}
	id := SecretID([sha256.Size]byte(c.GetSha256()))
	if t.has(joinTokenKey(id)) {
		return nil, conflict(metav1.Noun_NOUN_SECRET, "join token %s: already exists", id)
	}
	unexpired := 0
	for _, token := range t.joinTokens() {
		if t.wall < token.GetExpires() {
			unexpired++
		} else {
			t.del(joinTokenKey(token.ID))
		}
	}
	if unexpired >= maxJoinTokens {
		return nil, tooLarge(metav1.Noun_NOUN_SECRET, "the cluster has %d join tokens, which is the limit: revoke one first", unexpired)
	}
	t.put(joinTokenKey(id), &metav1.JoinToken{Sha256: c.GetSha256(), Created: t.stamp(), Expires: t.wall + c.GetLifetime()})
	t.event(&metav1.Event{Action: metav1.Action_ACTION_CREATE_JOIN_TOKEN, Secret: id})
	return nil, nil
}

// redeemableJoinToken returns the token of c, or the reason why the host cannot use it at the given wall time.
func (r *rows) redeemableJoinToken(c *metav1.RedeemJoinToken, wall int64) (token JoinTokenItem, err error) {
	if len(c.GetSha256()) != sha256.Size || len(c.GetClaim()) != sha256.Size {
		return token, invalid(metav1.Noun_NOUN_SECRET, "join token: expected the SHA-256 of the token and of the claim")
	}
	if host := c.GetHost(); host == "" || len(host) > maxJoiningHostBytes || strings.ContainsFunc(host, unicode.IsControl) {
		return token, invalid(metav1.Noun_NOUN_NODE, "host name: expected 1 to %d bytes without control characters", maxJoiningHostBytes)
	}
	token.ID = SecretID([sha256.Size]byte(c.GetSha256()))
	token.JoinToken = lookup[metav1.JoinToken](r, joinTokenKey(token.ID))
	var reason string
	switch {
	case !bytes.Equal(token.GetSha256(), c.GetSha256()):
		reason = "is unknown: it has expired or was revoked, or the cluster was restored"
	case token.GetRedeemed() != nil && !bytes.Equal(token.GetClaim(), c.GetClaim()):
		reason = "was already used by the host " + token.GetHost()
	case wall >= token.GetExpires():
		reason = "has expired"
	default:
		return token, nil
	}
	return token, Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_SECRET, "join token %s %s", token.ID, reason)
}

// redeemJoinToken writes an event for a retry too, because the host receives the cluster secret each time.
func (t *txn) redeemJoinToken(c *metav1.RedeemJoinToken) (*metav1.Result, error) {
	token, err := t.redeemableJoinToken(c, t.wall)
	if err != nil {
		return nil, err
	}
	if token.GetRedeemed() == nil {
		t.put(joinTokenKey(token.ID), &metav1.JoinToken{
			Sha256: token.GetSha256(), Created: token.GetCreated(), Expires: token.GetExpires(),
			Claim: c.GetClaim(), Host: c.GetHost(), Redeemed: t.stamp(),
		})
	}
	t.event(&metav1.Event{Action: metav1.Action_ACTION_REDEEM_JOIN_TOKEN, Subject: "host:" + c.GetHost(), Secret: token.ID})
	return nil, nil
}

func (t *txn) revokeJoinToken(c *metav1.RevokeJoinToken) (*metav1.Result, error) {
	if hasNUL(c.GetId()) || !t.has(joinTokenKey(c.GetId())) {
		return nil, unknown(metav1.Noun_NOUN_SECRET, "no join token has this ID")
	}
	t.del(joinTokenKey(c.GetId()))
	t.event(&metav1.Event{Action: metav1.Action_ACTION_REVOKE_JOIN_TOKEN, Secret: c.GetId()})
	return nil, nil
}

// JoinTokens returns the stored join tokens, oldest first. Some may have expired.
func (v *View) JoinTokens() ([]JoinTokenItem, error) {
	all := v.joinTokens()
	slices.SortStableFunc(all, func(a, b JoinTokenItem) int { return cmp.Compare(a.GetCreated().GetIndex(), b.GetCreated().GetIndex()) })
	return all, v.err
}

// CheckJoinToken returns the error with which Apply would reject c at the given wall time, in Unix nanoseconds.
func (v *View) CheckJoinToken(c *metav1.RedeemJoinToken, wall int64) error {
	_, err := v.redeemableJoinToken(c, wall)
	return cmp.Or(v.err, err)
}
