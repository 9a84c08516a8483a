package config

import (
	"context"
	"log/slog"
	"strings"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/redact"
)

// A configuration that reads well may still name what this host does not have. `pontoon serve` and `pontoon config check` both go
// through Examine, which opens what a start would open and has it judged by the code that a start runs, so that neither takes
// what the other refuses:
//
//	file, environment ─► Load ─► Examine ─┬─► config check: says it, exit code 2
//	                                      └─► serve: says it, exit code 1, or starts
//
// It changes nothing and starts nothing, so a node may run meanwhile. What only the moment decides is left to the start: ports
// that are taken, nodes that answer, what log and state say.

// Occasion is why a configuration is examined.
type Occasion int

const (
	// Starting says that a node is about to start.
	Starting Occasion = iota
	// Asked says that `config check` wants to know: then also what a start finds and says by itself.
	Asked
	// Elsewhere says that `config check --syntax-only` asks on a machine that has nothing of what is named.
	Elsewhere
)

// examination is one look at this host.
type examination struct {
	*Loaded
	host    Host
	on      Occasion
	log     *slog.Logger
	metrics *metrics.Registry
}

// Examine adds what it finds to the notices; problems are its error, an Error.
func (l *Loaded) Examine(ctx context.Context, h Host, on Occasion) error {
	e := &examination{Loaded: l, host: h, on: on, log: slog.New(slog.DiscardHandler), metrics: metrics.New()}
	if on != Elsewhere {
		e.files()
		e.directories()
		e.addresses(ctx)
	}
	e.logging()
	e.login()
	e.ldapFiles()
	e.acme()
	e.issuers()
	e.tokenServer()
	e.listener()
	e.nodes(ctx)
	if on != Elsewhere && len(l.keys.problems) == 0 {
		e.store(ctx) // last: it may have to wait
	}
	e.schedules()
	e.console()
	e.newcomer()
	e.checkSecretSurvives()
	if on == Asked {
		before := len(l.keys.notices)
		e.owner()
		l.Warnings = append(l.Warnings, l.keys.notices[before:]...)
	}
	l.Notices = l.keys.notices
	if len(l.keys.problems) > 0 {
		return &Error{Problems: l.keys.problems}
	}
	return nil
}

// refuse notes what a part of the program refuses. Most begin with the key that is meant, and several may be joined; path is for the others.
func (e *examination) refuse(path string, err error) {
	for _, err := range flatten(err) {
		if more := flatten(err); len(more) > 1 {
			e.refuse(path, err)
			continue
		}
		key, text := path, redact.Text(oneLine(err.Error()))
		if named := text[:strings.IndexAny(text+" ", ": ")]; e.keys.byPath[named] != nil || e.keys.sections[named] {
			key, text = named, strings.TrimLeft(text[len(named):], ": ")
		}
		e.keys.problems = append(e.keys.problems, Problem{Where: e.place(key), Key: key, Text: text, cause: err})
	}
}

// tell notes what works and is to be known.
func (e *examination) tell(path, format string, args ...any) {
	e.keys.notice(e.place(path), path, format, args...)
}

// place is where a key comes from, or else the next section above it that was named.
func (e *examination) place(path string) string {
	for ; path != ""; path = parentOf(path) {
		if where := e.keys.source[path]; where != "" {
			return where
		}
	}
	return e.File
}

// wrong is true when something is amiss with the key or the section already: then what follows from it is not said as well.
func (e *examination) wrong(path string) bool {
	for _, p := range e.keys.problems {
		if p.Key == path || strings.HasPrefix(p.Key, path+".") {
			return true
		}
	}
	return false
}

// oneLine makes a sentence of errors that were joined.
func oneLine(s string) string { return strings.ReplaceAll(s, "\n", "; ") }
