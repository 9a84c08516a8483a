// Package runbook holds a scenario for each page of deploy/docs/runbooks and for each symptom in
// deploy/docs/admin/troubleshooting.md. A scenario creates the situation on a simulated [Site], runs the commands of the
// page, and checks the outcome. systemctl, journalctl and ssh are stand-ins; everything else is real.
//
// The tests in chaos/docs run the emergencies, and those in chaos/soak/runbook run the other scenarios.
package runbook
