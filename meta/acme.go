package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeAcme byte = 0x5c // (single row) -> Acme

// acmeFeature declares the commands, key ranges and events of ACME certificates.
var acmeFeature = feature{
	commands: []commandSpec{
		command(versionOfElsewhere, nodesOnly, (*txn).putAcme),
		command(versionOfElsewhere, adminOfAll, (*txn).renewCertificate),
	},
	ranges: []keyRange{{rangeAcme, "range 0x5c", restoreNewest}},
	actions: actionNames{
		metav1.Action_ACTION_ISSUE_CERTIFICATE: "certificate.issue",
		metav1.Action_ACTION_RENEW_CERTIFICATE: "certificate.renew",
	},
}

// maxAcme bounds the row, in bytes: a chain, and a hundred long names three times.
const maxAcme = 256 << 10

// Acme answers the row about the certificate that the cluster orders; an empty one before the first attempt.
func (v *View) Acme() (*metav1.Acme, error) {
	row := v.acme()
	return row, v.err
}

func (r *rows) acme() *metav1.Acme {
	row := &metav1.Acme{}
	r.read(oneRow(nil, rangeAcme), row)
	return row
}

// putAcme refuses who has not seen the last change, such as a deposed leader.
func (t *change) putAcme(c *metav1.PutAcme) (*metav1.Result, error) {
	if n := proto.Size(c); n > maxAcme {
		return nil, tooLarge(metav1.Noun_NOUN_CLUSTER, "certificate: got %d bytes, at most %d are accepted", n, maxAcme)
	}
	row := &metav1.Acme{}
	proto.Merge(row, c.GetAcme())
	if now := t.acme().GetRevision(); row.GetRevision() != now {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "certificate: got revision %d, it is %d", row.GetRevision(), now)
	}
	row.Revision++
	t.put(oneRow(nil, rangeAcme), row)
	if c.GetIssued() != "" {
		t.event(&metav1.Event{Action: metav1.Action_ACTION_ISSUE_CERTIFICATE, Subject: c.GetIssued()})
	}
	return nil, nil
}

func (t *change) renewCertificate(*metav1.RenewCertificate) (*metav1.Result, error) {
	row := t.acme()
	row.Revision++
	row.RequestedIn, row.NextAttempt, row.Problem = t.system.GetClusterId(), 0, ""
	t.put(oneRow(nil, rangeAcme), row)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RENEW_CERTIFICATE})
	return nil, nil
}
