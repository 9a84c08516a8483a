package meta

import (
	"cmp"
	"crypto/sha256"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A CI job exchanges its ID token for a secret. These secrets have their own key range, because a CI system creates
// thousands a day, which should neither appear in lists nor count toward MaxSecrets. Each exchange deletes a few expired
// ones, so no leader job is needed.

const (
	// exchangeMargin is how long an exchanged ID token is remembered after it expires. It is longer than any node still
	// accepts the token.
	exchangeMargin = hour / 6
	exchangesSwept = 4
)

func jobKey(k []byte, subject, id string) []byte { return addName(nameKey(k, rangeJob, subject), id) }

func exchangeKey(c *metav1.TradeToken) []byte {
	return append(indexKey(nil, rangeTokenExchange, uint64(c.GetTokenExpires())), c.GetTokenSha256()...)
}

// AllSecrets calls fn for the secrets of all subjects and then for those of CI jobs, until fn returns false.
func (a Access) AllSecrets(fn func(SecretItem) bool) error {
	more := true
	err := a.EachSecret("", func(s SecretItem) bool {
		more = s.Subject == issuerMarkerSubject || fn(s) // revoking all secrets must keep the markers
		return more
	})
	if err != nil || !more {
		return err
	}
	return a.eachSecret(rangeJob, "", fn)
}

func (t accounts) tradeToken(c *metav1.TradeToken) (_ *metav1.Result, err error) {
	subject, s := c.GetSubject(), c.GetSecret()
	if err := cmp.Or(t.checkSubject(subject), checkSecret(s)); err != nil {
		return nil, err
	}
	trade := &metav1.Trade{Until: c.GetTokenExpires() + exchangeMargin}
	switch {
	case len(c.GetTokenSha256()) != sha256.Size || s.GetExpires() == 0:
		return nil, invalid(metav1.Noun_NOUN_SECRET, "token exchange: expected the SHA-256 of a token, and a secret that expires")
	case trade.GetUntil() <= t.tx.wall:
		return nil, unauthenticated("the ID token has expired by the leader's clock")
	case t.tx.has(exchangeKey(c)):
		return nil, unauthenticated("this ID token was already exchanged: use the secret from that exchange, or get a new token")
	case t.tx.access().IsDisabled(subject):
		return nil, unauthenticated("%s is disabled", subject)
	}
	row := &metav1.Secret{Sha256: s.GetSha256(), Description: s.GetDescription(), Expires: s.GetExpires(), Traded: true}
	if c.GetAccount() == nil {
		row.Trust, trade.Until = s.GetTrust(), max(trade.GetUntil(), s.GetExpires()+exchangeMargin)
		trade.Job, err = t.startJob(subject, row)
	} else if _, err = t.noteAccount(&metav1.NoteAccount{Subject: subject, Account: c.GetAccount()}); err == nil {
		row.Source = c.GetAccount().GetSource()
		_, err = t.storeSecret(&metav1.IssueSecret{Subject: subject}, row)
	}
	if err != nil {
		return nil, err
	}
	t.sweepExchanges()
	t.tx.put(exchangeKey(c), trade)
	return nil, nil
}

func (t accounts) startJob(subject string, row *metav1.Secret) (*metav1.SecretName, error) {
	if t.tx.rules.Trust(subject, row.GetTrust()) == nil {
		return nil, unauthenticated("no mapping of %s matches this ID token", subject)
	}
	id := SecretID([sha256.Size]byte(row.GetSha256()))
	row.Created = t.tx.stamp()
	t.tx.put(jobKey(nil, subject, id), row)
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_ISSUE_SECRET, Subject: subject + " for " + row.GetDescription(), Secret: id})
	return &metav1.SecretName{Subject: subject, Id: id}, nil
}

func (t accounts) sweepExchanges() {
	for range exchangesSwept {
		key, row := t.tx.first(prefixKey(nil, rangeTokenExchange), prefixKey(nil, rangeTokenExchange+1)), &metav1.Trade{}
		if key == nil || !t.tx.read(key, row) || row.GetUntil() > t.tx.wall {
			return
		}
		t.tx.del(key)
		if job := row.GetJob(); job != nil {
			t.tx.del(jobKey(nil, job.GetSubject(), job.GetId()))
		}
	}
}

// revokeJobs deletes the secret of one CI job of a robot, or of all its jobs if id is empty. It returns the number
// deleted.
func (t accounts) revokeJobs(subject, id string) int64 {
	var ids []string
	if id == "" {
		_ = t.tx.access().eachSecret(rangeJob, subject, func(s SecretItem) bool { // the error is kept in rows.err
			ids = append(ids, s.ID)
			return true
		})
	} else if t.tx.has(jobKey(nil, subject, id)) {
		ids = []string{id}
	}
	for _, id := range ids {
		t.tx.del(jobKey(nil, subject, id))
	}
	if len(ids) > 0 {
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_REVOKE_SECRET, Subject: subject, Secret: cmp.Or(id, "jobs")})
	}
	return int64(len(ids))
}
