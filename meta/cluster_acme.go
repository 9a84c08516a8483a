package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeAcme byte = 0x5c // (single row) -> Acme

// acmeFeature declares the commands, key ranges and events of ACME certificates.
var acmeFeature = feature{
	commands: []commandSpec{
		command(version7, nodesOnly, (*txn).putAcme),
		command(version7, adminOfAll, (*txn).renewCertificate),
	},
	ranges: []keyRange{{rangeAcme, "range 0x5c", restoreNewest}},
	actions: actionNames{
		metav1.Action_ACTION_ISSUE_CERTIFICATE: "certificate.issue",
		metav1.Action_ACTION_RENEW_CERTIFICATE: "certificate.renew",
	},
}

// maxAcme limits the row, in bytes. It fits a certificate chain and three copies of a hundred long names.
const maxAcme = 256 << 10

// Acme returns the state of the cluster's ACME certificate. The row is empty before the first attempt to order one.
func (v *View) Acme() (*metav1.Acme, error) {
	row := v.acme()
	return row, v.err
}

func (r *rows) acme() *metav1.Acme {
	row := &metav1.Acme{}
	r.read(prefixKey(nil, rangeAcme), row)
	return row
}

// putAcme replaces the ACME state. It rejects a write that is based on an old revision, such as that of a deposed leader.
func (t *change) putAcme(c *metav1.PutAcme) (*metav1.Result, error) {
	if n := proto.Size(c); n > maxAcme {
		return nil, tooLarge(metav1.Noun_NOUN_CLUSTER, "certificate: got %d bytes, at most %d are accepted", n, maxAcme)
	}
	row := &metav1.Acme{}
	proto.Merge(row, c.GetAcme())
	if current := t.acme().GetRevision(); row.GetRevision() != current {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "certificate: got revision %d, it is %d", row.GetRevision(), current)
	}
	row.Revision++
	t.put(prefixKey(nil, rangeAcme), row)
	if c.GetIssued() != "" {
		t.event(&metav1.Event{Action: metav1.Action_ACTION_ISSUE_CERTIFICATE, Subject: c.GetIssued()})
	}
	return nil, nil
}

func (t *change) renewCertificate(*metav1.RenewCertificate) (*metav1.Result, error) {
	row := t.acme()
	row.Revision++
	row.RequestedIn, row.NextAttempt, row.Problem = t.system.GetClusterId(), 0, ""
	t.put(prefixKey(nil, rangeAcme), row)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RENEW_CERTIFICATE})
	return nil, nil
}
