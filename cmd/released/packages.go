package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// newPackages gives the reason for each importable package that the latest release does not have.
// Once such a package is released, all its exported names must keep working.
var newPackages = map[string]string{
	"blobs/outbound":  "used in blobs, cluster, api and cmd, which share no internal folder",
	"blobs/testport":  "tests in all layers get their ports from it",
	"meta/blockcache": "used in meta and cmd, which share no internal folder",
	"meta/field":      "errors in all layers name their fields through it",
	"meta/health":     "jobs in all layers report their health through it",
	"meta/healthtest": "used by the tests of jobs in all layers",
	"meta/metatest":   "tests in all layers get their metadata store and manifests from it",
	"meta/pkgquery":   "used in meta, api and cmd, which share no internal folder",
	"meta/replaytest": "tests in all layers record their logs through it",
	"meta/unicode15":  "used in meta and api, which share no internal folder",
	"proto/compat":    "generated from the .proto files, and used outside proto",
	"proto/option":    "used in cluster, api, cmd and the Terraform provider, which share no internal folder",
}

// checkNewPackages returns an error for each importable package that is neither in the latest release nor in reasons.
func checkNewPackages(latest, current *source, reasons map[string]string) error {
	var errs []error
	for _, path := range slices.Sorted(maps.Keys(current.public)) {
		dir := strings.TrimPrefix(path, module)
		if _, released := latest.public[path]; !released && reasons[dir] == "" {
			errs = append(errs, fmt.Errorf("other modules could import the new package %s: "+
				"move it to an internal folder, or give a reason in cmd/released/packages.go", dir))
		}
	}
	return errors.Join(errs...)
}
