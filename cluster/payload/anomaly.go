package payload

import "time"

// Anomaly holds the details of an alert on unusual pulls, or on a gap in the audit log.
type Anomaly struct {
	Rule string `json:"rule"`
	// Identity and Address describe the client that pulled. They are empty for a gap.
	Identity string    `json:"identity,omitempty"`
	Address  string    `json:"address,omitempty"`
	Time     time.Time `json:"time"`
	// Evidence is the command that shows the audit records behind the alert.
	Evidence string `json:"evidence"`
}
