// Package stores is the table of object stores on which the end-to-end tests are repeated (make stores). A row starts a real
// server, an emulator or a dialect of package blobstest, and returns a node's settings for it.
//
// The variable STORES is a regular expression that selects rows by their whole name. Without it, the tests use the rows that need
// no extra software, and with BRIEF only those marked for CI.
package stores

import (
	"context"
	"errors"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Store is an empty bucket on a server that the test started. It implements harness.Store and harness.Inventory.
type Store struct {
	// Endpoint is the beginning of the URLs to which downloads are redirected.
	Endpoint string
	// Misconfigured holds the settings with which another cluster might use this bucket, if they differ from YAML.
	Misconfigured []string
	// Put writes an object of any name, as distribution would.
	Put func(ctx context.Context, name string, body []byte) error

	name, section string
	driver        blobs.Store
}

// tier says when a row is used without STORES.
type tier int

const (
	inCI tier = iota
	inSoak
	// onRequest is for servers that .ci/install does not install, and for the user's own bucket.
	onRequest
)

type row struct {
	name  string
	tier  tier
	start func(*testing.T) *Store
}

// Each runs fn in a subtest for each selected row, with a new store.
func Each(t *testing.T, fn func(*testing.T, *Store)) {
	t.Helper()
	pattern, found := os.Getenv("STORES"), false
	selected, err := regexp.Compile("^(" + pattern + ")$")
	harness.Must(t, err)
	for _, r := range rows {
		if !selected.MatchString(r.name) && (pattern != "" || r.tier > harness.FullOrBrief(inSoak, inCI)) {
			continue
		}
		found = true
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			s := r.start(t)
			s.name = r.name
			fn(t, s)
		})
	}
	if !found {
		t.Fatalf("STORES=%s selects no row of chaos/internal/stores/rows.go", pattern)
	}
}

func (s *Store) String() string { return s.name }

// YAML implements harness.Store.
func (s *Store) YAML() string { return s.section }

// section returns the block of a driver under "storage:".
func section(driver string, settings ...string) string {
	return "  " + driver + ":\n    " + strings.Join(settings, "\n    ") + "\n"
}

// LayerKeys implements harness.Inventory.
func (s *Store) LayerKeys(ctx context.Context) (map[string]int64, error) {
	keys := map[string]int64{}
	for o, err := range s.driver.List(ctx, "", "") {
		if err != nil {
			return nil, err
		}
		if harness.IsLayerKey(o.Key) {
			keys[o.Key] = o.Size
		}
	}
	return keys, nil
}

// Read implements harness.Inventory.
func (s *Store) Read(ctx context.Context, key string) ([]byte, error) {
	size, err := s.driver.Stat(ctx, key)
	if err != nil {
		return nil, err
	}
	r, err := s.driver.Open(ctx, key, 0, size)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(r)
	return content, errors.Join(err, r.Close())
}

// OpenMultiparts implements harness.Inventory.
func (s *Store) OpenMultiparts(ctx context.Context) (open int, err error) {
	for _, err := range s.driver.ListMultiparts(ctx, "") {
		if err != nil {
			return 0, err
		}
		open++
	}
	return open, nil
}
