// Package testport gives tests loopback addresses.
//
// Deprecated: The code is now in blobs/testport.
// This package remains for compatibility.
package testport

import (
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/testport"
)

// Lowest is the first port of the range.
//
// Deprecated: Use [testport.Lowest].
const Lowest = testport.Lowest

// Reserve returns a loopback address that is free for TCP and UDP.
//
// Deprecated: Use [testport.Reserve].
func Reserve() (string, error) { return testport.Reserve() }

// Borrow returns a loopback address that is reserved until the test ends.
//
// Deprecated: Use [testport.Borrow].
func Borrow(t testing.TB) string { return testport.Borrow(t) }
