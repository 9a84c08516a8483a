package metrics

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

type loginMetrics struct{ logins *prometheus.CounterVec }

func loginResults() []string { return []string{"ok", "failed", "braked", "busy"} }

func newLoginMetrics(r *Registry) *loginMetrics {
	m := &loginMetrics{
		logins: r.counter("pontoon_logins_total", "Logins checked, by result: ok, failed, braked (throttled) or busy.", "result"),
	}
	for _, result := range loginResults() {
		m.logins.WithLabelValues(result)
	}
	return m
}

// Login counts a login attempt. The result is ok, failed, braked (throttled) or busy.
func (r *Registry) Login(result string) {
	r.login.logins.WithLabelValues(boundedLabel(loginResults(), result)).Inc()
}

type accessStats struct {
	failedInARow int
	secretsKnown bool
	expiring     []*adminv1.Secret // sorted by expiry time
	// next is the first of them that a machine may depend on, or nil.
	next *adminv1.Secret
}

// WatchAccess registers metrics for consecutive failed logins and for secrets that expire soon. No series contains the name of
// a user or a robot (API-8).
func (r *Registry) WatchAccess(ledger meta.Ledger, failedInARow func() int) error {
	return watch(r, func() accessStats {
		s := accessStats{failedInARow: failedInARow()}
		err := ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) (err error) {
			s.expiring, err = admin.Expiring(v.Access())
			s.next = firstMachineSecret(v.Access(), s.expiring)
			return err
		})
		s.secretsKnown = err == nil
		return s
	}, reportAccess)
}

// firstMachineSecret returns the first secret that belongs to a robot, or that was imported and has been used, or nil.
func firstMachineSecret(access meta.Access, secrets []*adminv1.Secret) *adminv1.Secret {
	for _, s := range secrets {
		imported := access.CredentialSecret(access.Credential(s.GetSubject())).ID == s.GetId()
		if strings.HasPrefix(s.GetSubject(), "robot:") || (imported && s.GetLastUsed() != nil) {
			return s
		}
	}
	return nil
}

func reportAccess(out Samples, s accessStats) {
	out.Gauge("pontoon_logins_failed_in_a_row",
		"The highest number of consecutive failed logins for one name on this node. "+
			"A successful login, or 15 minutes without a failure, resets the count.",
		float64(s.failedInARow))
	out = out.If(s.secretsKnown)
	robots := slices.DeleteFunc(slices.Clone(s.expiring), func(secret *adminv1.Secret) bool {
		return !strings.HasPrefix(secret.GetSubject(), "robot:")
	})
	out.Gauge("pontoon_robot_secrets_expiring",
		"Robot secrets that expire within 14 days; `pontoon robot list` shows them.", float64(len(robots)))
	out.Gauge("pontoon_personal_tokens_expiring", "Personal tokens that expire within 14 days.", float64(len(s.expiring)-len(robots)))
	out.If(s.next != nil).Gauge("pontoon_robot_secret_expiry_seconds",
		"Time until the next robot secret or used Harbor CLI secret expires, among those that expire soon.",
		time.Until(s.next.GetExpires().AsTime()).Seconds())
}
