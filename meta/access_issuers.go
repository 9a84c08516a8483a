package meta

import (
	"encoding/binary"
	"math"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A trust mapping names an entry of auth.oidc, but its claims identify a workload only at one URL. Since version 12, each change of
// an entry's URL is therefore recorded with the policy revision, which shows the URL that a mapping was written for.

// IssuerSetting starts the name of a security setting that holds the URL of an issuer for workloads. The issuer's name follows.
const IssuerSetting = "the issuer of auth.oidc."

// PerSite follows the name of an issuer of which each site has its own, such as a Kubernetes cluster. IssuerURL then ignores
// the records from before a restore or failover. Each URL is recorded for both forms of the name, because a profile can change.
const PerSite = " (per site)"

// issuerRecord says that an issuer has a URL after a policy revision. name is a result of issuerInEpoch.
type issuerRecord struct {
	name, url string
	revision  uint64
}

// names returns the issuer's name with and without the epoch.
func (r issuerRecord) names() []string {
	issuer, _, _ := strings.Cut(r.name, " ")
	return []string{r.name, issuer}
}

func (a Access) issuerInEpoch(name string) string {
	return strings.TrimSuffix(name, PerSite) + " " + a.system.GetEpoch()
}

// issuerKey returns the prefix of an issuer's records. Each adds a policy revision, and holds a NamedSetting.
func issuerKey(name string) []byte { return addName(nameKey(nil, rangeExternalID, "issuer URL"), name) }

// IssuerURL returns the URL that an issuer had when a policy revision was applied, or "" if none is recorded. It leaves a store error
// to View.Err.
func (a Access) IssuerURL(name string, revision uint64) string {
	if strings.HasSuffix(name, PerSite) {
		name = a.issuerInEpoch(name)
	}
	if a.system.GetVersion() < version12 {
		return a.markedIssuerURL(name, revision)
	}
	return a.recordedIssuerURL(name, revision)
}

func (a Access) recordedIssuerURL(name string, revision uint64) string {
	prefix, row := issuerKey(name), &metav1.NamedSetting{}
	a.r.scan(prefix, nil, func(k, value []byte) bool {
		return binary.BigEndian.Uint64(k[len(prefix):]) < revision && a.r.decode(k, value, row)
	})
	return row.GetValue()
}

// recordIssuers records the URLs that the leader's settings change.
func (t cluster) recordIssuers(settings *metav1.Settings) {
	for _, s := range settings.GetSecurity() {
		name, isIssuer := strings.CutPrefix(s.GetName(), IssuerSetting)
		if !isIssuer || t.tx.system.GetVersion() < version12 {
			continue
		}
		t.recordIssuer(issuerRecord{t.tx.access().issuerInEpoch(name), s.GetValue(), t.tx.rules.Policy().GetRevision()})
	}
}

// recordIssuer stores a changed URL. An issuer's first URL also applies to all earlier revisions.
func (t cluster) recordIssuer(r issuerRecord) {
	for _, name := range r.names() {
		row := &metav1.NamedSetting{Name: IssuerSetting + name, Value: r.url}
		switch last := t.tx.access().recordedIssuerURL(name, math.MaxUint64); {
		case last == "":
			t.tx.put(binary.BigEndian.AppendUint64(issuerKey(name), 0), row)
		case last != r.url:
			t.tx.put(binary.BigEndian.AppendUint64(issuerKey(name), r.revision), row)
		}
	}
}
