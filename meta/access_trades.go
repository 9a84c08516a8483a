package meta

import (
	"cmp"
	"crypto/sha256"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The secrets of jobs have a range of their own: a farm has thousands a day, which no list should show and MaxSecrets must not
// refuse. Each trade removes a few that have expired, so they need no duty.

const (
	// tradeMargin is how long after its expiry an ID token stays known as traded: longer than any door takes it.
	tradeMargin = hour / 6
	tradesSwept = 4
)

func jobKey(k []byte, subject, id string) []byte { return addName(nameKey(k, rangeJob, subject), id) }

func tradeKey(c *metav1.TradeToken) []byte {
	return append(indexKey(nil, rangeTrade, uint64(c.GetTokenExpires())), c.GetTokenSha256()...)
}

// AllSecrets calls fn with what EachSecret has of all subjects, and then with the secrets of jobs, until it answers false.
func (a Access) AllSecrets(fn func(SecretItem) bool) error {
	more := true
	err := a.EachSecret("", func(s SecretItem) bool { more = fn(s); return more })
	if err != nil || !more {
		return err
	}
	return a.eachSecret(rangeJob, "", fn)
}

func (t accounts) tradeToken(c *metav1.TradeToken) (_ *metav1.Result, err error) {
	subject, s := c.GetSubject(), c.GetSecret()
	if err := cmp.Or(t.known(subject), checkSecret(s)); err != nil {
		return nil, err
	}
	trade := &metav1.Trade{Until: c.GetTokenExpires() + tradeMargin}
	switch {
	case len(c.GetTokenSha256()) != sha256.Size || s.GetExpires() == 0:
		return nil, invalid(metav1.Noun_NOUN_SECRET, "token exchange: expected the SHA-256 of a token, and a secret that expires")
	case trade.GetUntil() <= t.wall:
		return nil, loginEnded("the ID token has expired by the leader's clock")
	case t.has(tradeKey(c)):
		return nil, loginEnded("this ID token was already exchanged: use the secret from that exchange, or get a new token")
	case t.access().IsDisabled(subject):
		return nil, loginEnded("%s is disabled", subject)
	}
	row := &metav1.Secret{Sha256: s.GetSha256(), Description: s.GetDescription(), Expires: s.GetExpires(), Traded: true}
	if c.GetAccount() == nil {
		row.Trust, trade.Until = s.GetTrust(), max(trade.GetUntil(), s.GetExpires()+tradeMargin)
		trade.Job, err = t.startJob(subject, row)
	} else if _, err = t.noteAccount(&metav1.NoteAccount{Subject: subject, Account: c.GetAccount()}); err == nil {
		row.Source = c.GetAccount().GetSource()
		_, err = t.keepSecret(&metav1.IssueSecret{Subject: subject}, row)
	}
	if err != nil {
		return nil, err
	}
	t.sweepTrades()
	t.put(tradeKey(c), trade)
	return nil, nil
}

func (t accounts) startJob(subject string, row *metav1.Secret) (*metav1.SecretName, error) {
	if t.rules.Trust(subject, row.GetTrust()) == nil {
		return nil, loginEnded("no mapping of %s matches this ID token", subject)
	}
	id := SecretID([sha256.Size]byte(row.GetSha256()))
	row.Created = t.stamp()
	t.put(jobKey(nil, subject, id), row)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_ISSUE_SECRET, Subject: subject + " for " + row.GetDescription(), Secret: id})
	return &metav1.SecretName{Subject: subject, Id: id}, nil
}

func (t accounts) sweepTrades() {
	for range tradesSwept {
		key, row := t.first(oneRow(nil, rangeTrade), oneRow(nil, rangeTrade+1)), &metav1.Trade{}
		if key == nil || !t.read(key, row) || row.GetUntil() > t.wall {
			return
		}
		t.del(key)
		if job := row.GetJob(); job != nil {
			t.del(jobKey(nil, job.GetSubject(), job.GetId()))
		}
	}
}

// revokeJobs removes the secret of one job of a robot, or for an empty id those of all, and counts them.
func (t accounts) revokeJobs(subject, id string) int64 {
	var ids []string
	if id == "" {
		_ = t.access().eachSecret(rangeJob, subject, func(s SecretItem) bool { ids = append(ids, s.ID); return true }) // its error sticks
	} else if t.has(jobKey(nil, subject, id)) {
		ids = []string{id}
	}
	for _, id := range ids {
		t.del(jobKey(nil, subject, id))
	}
	if len(ids) > 0 {
		t.event(&metav1.Event{Action: metav1.Action_ACTION_REVOKE_SECRET, Subject: subject, Secret: cmp.Or(id, "jobs")})
	}
	return int64(len(ids))
}
