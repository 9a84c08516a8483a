package metrics

import "context"

type ldapStats struct {
	failingServers int
	recheckFailing bool
}

// WatchLDAP registers the LDAP metrics. Each scrape calls failing for the number of failing servers, and rechecked for the
// result of the last periodic check of LDAP accounts.
func (r *Registry) WatchLDAP(failing func() int, rechecked func(context.Context) error) error {
	return watch(r, func() ldapStats {
		return ldapStats{failing(), rechecked(context.Background()) != nil}
	}, func(out Samples, s ldapStats) {
		out.Gauge("pontoon_ldap_servers_failing",
			"Servers in auth.ldap.url that failed on this node's last request.", float64(s.failingServers))
		out.Gauge("pontoon_ldap_recheck_failing",
			"1 on a leader that could not recheck all LDAP accounts, so that tokens of users who have left stay valid.",
			Bool(s.recheckFailing))
	})
}
