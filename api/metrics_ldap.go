package api

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// WatchLDAP makes every scrape ask how many servers of the directory fail, and what the last recheck of accounts says. Call it once.
func (m *Metrics) WatchLDAP(failing func() int, rechecked func(context.Context) error) error {
	servers := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "pontoon_ldap_servers_failing", Help: "Servers in auth.ldap.url that failed on this node's last request.",
	}, func() float64 { return float64(failing()) })
	recheck := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "pontoon_ldap_recheck_failing", Help: "1 on a leader that could not recheck all LDAP accounts, so that tokens of users who have left stay valid.",
	}, func() float64 {
		if rechecked(context.Background()) != nil {
			return 1
		}
		return 0
	})
	return errors.Join(m.registry.Register(servers), m.registry.Register(recheck))
}
