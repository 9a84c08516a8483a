package config

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// A well-formed configuration may still name files or addresses that this host lacks. `pontoon serve` and `pontoon config
// check` both call Examine, which opens the same resources and runs the same validation as startup, so both accept the
// same configurations:
//
//	file, environment ─► Load ─► Examine ─┬─► config check: prints problems, exit code 2
//	                                      └─► serve: prints problems, exit code 1; or starts
//
// Examine changes nothing and starts nothing, so it is safe while a node runs. Transient conditions are left to startup:
// ports in use, reachability of other nodes, and the contents of the Raft log and the state.

// Occasion selects the checks that Examine runs.
type Occasion int

const (
	// Starting selects the checks for a node that is about to start.
	Starting Occasion = iota
	// Asked is for `pontoon config check`. It adds the checks that startup otherwise performs and reports itself.
	Asked
	// Elsewhere is for `pontoon config check --syntax-only`. It skips the checks that need the node's files and
	// addresses.
	Elsewhere
)

// validator holds the state of one call to Examine.
type validator struct {
	*Loaded
	host     Host
	occasion Occasion
	log      *slog.Logger
	metrics  *metrics.Registry
}

// Examine validates the configuration against this host. It adds to l.Notices and l.Warnings, and returns problems as an
// *Error.
func (l *Loaded) Examine(ctx context.Context, h Host, occasion Occasion) error {
	v := &validator{Loaded: l, host: h, occasion: occasion, log: slog.New(slog.DiscardHandler), metrics: metrics.New()}
	if occasion != Elsewhere {
		v.checkFiles()
		v.checkDirectories()
		v.checkAddresses(ctx)
	}
	v.checkLogging()
	v.checkHtpasswd()
	v.checkLDAPFiles()
	v.checkACME()
	v.checkIssuers()
	v.checkTokenServer()
	v.checkBackupKeys()
	v.checkScanners()
	v.checkListener()
	v.checkNodes(ctx)
	if occasion != Elsewhere && len(l.keys.problems) == 0 {
		v.checkStore(ctx) // after the local checks, because it may wait for the bucket
	}
	v.checkSchedules()
	v.checkConsole()
	v.checkDistributionDefaults()
	v.checkSecretSurvives()
	v.checkFormerSecret()
	if l.StartsAsStandby() {
		l.keys.notices = append(l.keys.notices, l.StandbyNotices()...)
	}
	if occasion == Asked {
		before := len(l.keys.notices)
		v.checkOwnerAccess()
		l.Warnings = append(l.Warnings, l.keys.notices[before:]...)
	}
	l.Notices = l.keys.notices
	if len(l.keys.problems) > 0 {
		return &Error{Problems: l.keys.problems}
	}
	return nil
}

// reject records err, or each error joined in it, as a problem. An error whose field is a key is attributed to that
// key, and any other error to path.
func (v *validator) reject(path string, err error) {
	for _, err := range flatten(err) {
		if more := flatten(err); len(more) > 1 {
			v.reject(path, err)
			continue
		}
		key, text := field.Split(err)
		if key == "" || (v.keys.byPath[key] == nil && !v.keys.sections[key]) {
			key, text = path, err.Error()
		}
		text = redact.Text(oneLine(text))
		v.keys.problems = append(v.keys.problems, Problem{Where: v.sourceOf(key), Key: key, Text: text, cause: err})
	}
}

// notice records a message that does not prevent startup.
func (v *validator) notice(path, format string, args ...any) {
	v.keys.notice(v.sourceOf(path), path, format, args...)
}

// sourceOf returns the location at which a key, or else its nearest enclosing section, was set.
func (v *validator) sourceOf(path string) string {
	for ; path != ""; path = parentOf(path) {
		if where := v.keys.source[path]; where != "" {
			return where
		}
	}
	return v.File
}

// hasProblem reports whether the key or section already has a problem. Callers use it to suppress follow-up errors.
func (v *validator) hasProblem(path string) bool {
	return slices.ContainsFunc(v.keys.problems, func(p Problem) bool { return p.Key == path || strings.HasPrefix(p.Key, path+".") })
}

// oneLine puts the messages of joined errors on one line.
func oneLine(s string) string { return strings.ReplaceAll(s, "\n", "; ") }
