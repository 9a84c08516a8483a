package api

import "github.com/prometheus/client_golang/prometheus"

// WatchIssuers makes every scrape ask whose keys cannot be had. problems answers the same names each time, with nil for
// those that are well. Call it once.
func (m *Metrics) WatchIssuers(problems func() map[string]error) error {
	for name := range problems() {
		err := m.registry.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "pontoon_issuer_keys_failing", ConstLabels: prometheus.Labels{"issuer": name},
			Help: "1 while the keys of an issuer or the token server cannot be fetched or read; `pontoon status` shows why.",
		}, func() float64 {
			if problems()[name] != nil {
				return 1
			}
			return 0
		}))
		if err != nil {
			return err
		}
	}
	return nil
}
