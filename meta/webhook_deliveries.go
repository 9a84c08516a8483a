package meta

import (
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxDeliveries limits the recent deliveries that are stored for a webhook.
const maxDeliveries = 20

// AppendDeliveries adds results to a list of recent deliveries, oldest first. A result replaces an earlier one for the same
// event, and the oldest results are dropped from a full list. It does not modify recent.
func AppendDeliveries(recent []*metav1.Delivery, results ...*metav1.Delivery) []*metav1.Delivery {
	recent = slices.Clone(recent)
	for _, d := range results {
		recent = append(slices.DeleteFunc(recent, func(old *metav1.Delivery) bool { return old.GetId() == d.GetId() }), d)
		recent = recent[max(len(recent)-maxDeliveries, 0):]
	}
	return recent
}

// Deliveries returns the recent deliveries of a webhook, oldest first.
func (h Webhooks) Deliveries(name string) ([]*metav1.Delivery, error) {
	return h.v.deliveries(name), h.v.err
}

func (r *rows) deliveries(name string) []*metav1.Delivery {
	row := &metav1.RecentDeliveries{}
	r.read(nameKey(nil, rangeDeliveries, name), row)
	return row.GetDeliveries()
}

func (t webhooks) recordDeliveries(name string, results []*metav1.Delivery) {
	if len(results) > 0 && t.tx.system.GetVersion() >= version10 {
		recent := AppendDeliveries(t.tx.deliveries(name), results...)
		t.tx.put(nameKey(nil, rangeDeliveries, name), &metav1.RecentDeliveries{Deliveries: recent})
	}
}
