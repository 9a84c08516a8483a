// Package ocisuite evaluates the result files of the official OCI conformance suite.
package ocisuite
