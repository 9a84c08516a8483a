package api

import (
	"context"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// WatchAccess makes every scrape ask for the longest run of failed logins, and this node's own state for the secrets that expire
// soon. No series names anybody (API-8). Call it once.
func (m *Metrics) WatchAccess(ledger meta.Ledger, failedInARow func() int) error {
	m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "pontoon_logins_failed_in_a_row",
		Help: "The highest number of consecutive failed logins for one name on this node. A successful login, or 15 minutes without a failure, resets the count.",
	}, func() float64 { return float64(failedInARow()) }))
	return m.registry.Register(&figureCollector{
		figures: func(now time.Time) (list []figure) {
			_ = ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) error { // absent from the scrape otherwise
				secrets, err := admin.Expiring(v.Access())
				if err == nil {
					list = secretFigures(secrets, now)
				}
				return err
			})
			return list
		},
		all:   secretFigures([]*adminv1.Secret{{Subject: robotKind}}, time.Time{}),
		descs: map[string]*prometheus.Desc{},
	})
}

const robotKind = "robot:"

// secretFigures are those of secrets that expire soon, the nearest first.
func secretFigures(secrets []*adminv1.Secret, now time.Time) (list []figure) {
	robots := 0
	for _, s := range secrets {
		if !strings.HasPrefix(s.GetSubject(), robotKind) {
			continue
		}
		if robots++; robots == 1 {
			list = append(list, figure{"pontoon_robot_secret_expiry_seconds", "Time until the next robot secret expires, among those that expire soon.",
				s.GetExpires().AsTime().Sub(now).Seconds(), prometheus.GaugeValue})
		}
	}
	return append(list,
		figure{"pontoon_robot_secrets_expiring", "Robot secrets that expire within 14 days; `pontoon robot list` shows them.", float64(robots), prometheus.GaugeValue},
		figure{"pontoon_personal_tokens_expiring", "Personal tokens that expire within 14 days.", float64(len(secrets) - robots), prometheus.GaugeValue})
}
