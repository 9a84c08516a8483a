// Package audittrail records the write requests of a test and reads the nodes' audit logs, so that package check can compare
// the two.
package audittrail
