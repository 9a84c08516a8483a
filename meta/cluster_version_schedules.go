package meta

import (
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// CheckScheduleVersion rejects a schedule that older nodes of the cluster cannot parse: before version 10, @every has no days
// or weeks. Callers check before they propose, because Apply stores schedules without parsing them.
func (v *View) CheckScheduleVersion(schedule string) error {
	if _, interval, _ := strings.Cut(schedule, "@every "); !strings.ContainsAny(interval, "dw") {
		return nil
	}
	if err := needsVersion(version10, v.system); err != nil {
		return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CLUSTER,
			"schedule %q: %v, or write the interval in hours", schedule, err)
	}
	return nil
}
