package meta

import (
	"fmt"
	"math"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Below version 12, the URLs of issuers are recorded as markers: password rows of a user who does not exist. Older releases store such
// rows too, so they reach new nodes, standbys and backups. Finalization converts them.
const (
	issuerMarkerSubject = policy.KindUser + "(issuer URLs)"
	// issuerMarkerFormat has a serial number, which makes the ID unique, and the fields of an issuerRecord.
	issuerMarkerFormat = "%d %q %d %q"
)

// issuerMarkers returns the markers, oldest first.
func (a Access) issuerMarkers() (markers []issuerRecord) {
	for _, s := range a.secretsWhere(issuerMarkerSubject, SecretItem.Password) {
		var m issuerRecord
		if _, err := fmt.Sscanf(s.ID, issuerMarkerFormat, new(int), &m.name, &m.revision, &m.url); err == nil {
			markers = append(markers, m)
		}
	}
	return markers
}

func (a Access) markedIssuerURL(name string, revision uint64) (url string) {
	for _, m := range a.issuerMarkers() {
		applies := url == "" || m.revision < revision
		if slices.Contains(m.names(), name) && applies {
			url = m.url
		}
	}
	return url
}

// IssuerMarker returns the marker that records the URL of an issuer below version 12. It returns nil if none is needed, or if another
// marker would displace the first. It leaves a store error to View.Err.
func (a Access) IssuerMarker(name, url string) *metav1.NotePassword {
	name = a.issuerInEpoch(name)
	count := len(a.issuerMarkers())
	if a.system.GetVersion() >= version12 || a.markedIssuerURL(name, math.MaxUint64) == url || count >= maxPasswordLines {
		return nil
	}
	id := fmt.Sprintf(issuerMarkerFormat, count, name, a.rules.Policy().GetRevision(), url)
	return &metav1.NotePassword{Subject: issuerMarkerSubject, Id: id}
}

func (t cluster) convertIssuerMarkers() {
	for _, m := range t.tx.access().issuerMarkers() {
		t.recordIssuer(m)
	}
	for _, s := range accounts(t).secretsOf(issuerMarkerSubject) {
		t.tx.del(secretKey(nil, s.Subject, s.ID))
	}
}
