package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/anomaly"
)

// The tests of package anomaly evaluate a month of traffic with these values.
func TestAnomalyDefaults(t *testing.T) {
	got, err := mustParse(t, "version: 0.1\n").ForAnomaly()
	want := anomaly.Config{Interval: time.Minute, Rules: anomaly.Rules{
		History: 90 * day, Cooldown: 12 * time.Hour, Minimum: 30, Factor: 3, Zone: time.UTC, HoursMinimum: 5,
		HoursIdentities: []string{"user:*"}, NetworkIdentities: []string{"robot:*"}, Dormant: 60 * day,
	}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestAnomalySettings(t *testing.T) {
	c, err := mustParse(t, "version: 0.1\nanomaly: {dormant: 0, network: {identities: [], trusted: [10.0.0.0/8, 192.0.2.1]}}\n",
		"REGISTRY_ANOMALY_HOURS_ALLOWED=Mon-Fri 07:00-20:00, Sat 09:00-12:00", "REGISTRY_ANOMALY_HOURS_TIMEZONE=Europe/Berlin").ForAnomaly()
	r := c.Rules
	if got := fmt.Sprint(r.Dormant, r.NetworkIdentities, r.TrustedNetworks, len(r.Hours), r.Zone, err); got != "0s [] [10.0.0.0/8 192.0.2.1/32] 2 Europe/Berlin <nil>" {
		t.Errorf("got %s", got)
	}
	for body, want := range map[string]string{
		"anomaly: {enabled: true}\naudit: {pulls: none}": "set audit.pulls to manifests",
		"anomaly: {exempt: [trivy]}":                     "robot:trivy",
		"anomaly: {decoys: ['prod/keys:v1']}":            "without a tag",
		"anomaly: {hours: {allowed: [9-5]}}":             "Mon-Fri 07:00-20:00",
		"anomaly: {hours: {timezone: Berlin}}":           "Europe/Berlin",
		"anomaly: {dormant: 6m}":                         "at least 2d",
	} {
		if got := problems(t, "version: 0.1\n"+body); !strings.Contains(got, want) {
			t.Errorf("%s: got %s", body, got)
		}
	}
}
