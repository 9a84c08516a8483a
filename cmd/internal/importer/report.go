package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// summary is the output of -o json.
type summary struct {
	// Complete reports that the import finished without problems.
	Complete bool `json:"complete"`
	DryRun   bool `json:"dryRun"`
	// Images counts the selected images, Copied those for which something was copied, and Equal those that matched
	// afterwards.
	Images int `json:"images"`
	Copied int `json:"copied"`
	Equal  int `json:"equal"`
	// Manifests, Blobs and Bytes count what was sent. Mounted counts the blobs that another repository of the target
	// already had.
	Manifests int     `json:"manifests"`
	Blobs     int     `json:"blobs"`
	Mounted   int     `json:"mounted"`
	Bytes     int64   `json:"bytes"`
	Problems  []issue `json:"problems"`
	Notes     []issue `json:"notes"`
	// Error is the error that ended the import early.
	Error string `json:"error,omitempty"`
}

// issue is a problem or a note about an image or a repository. Image is its name at the source.
type issue struct {
	Image   string      `json:"image"`
	Kind    problemKind `json:"kind,omitempty"`
	Message string      `json:"message"`
}

// problemKind classifies problems by their remedy.
type problemKind string

const (
	kindFailed      problemKind = "failed"
	kindIncomplete  problemKind = "incomplete"
	kindUnavailable problemKind = "unavailable"
	kindMissing     problemKind = "missing"
	kindChanged     problemKind = "changed"
	kindDiffers     problemKind = "differs"
)

// outcome is the status code and the advice for a kind of problem.
type outcome struct {
	kind   problemKind
	code   connect.Code
	advice string
}

// outcomes returns all outcomes, most severe first. The most severe problem of an import determines its exit code.
func outcomes() []outcome {
	return []outcome{
		{kindFailed, connect.CodeUnknown, "failed"},
		{kindIncomplete, connect.CodeUnknown,
			"incomplete at the source (to accept an index with missing platforms, set validation.manifests.sparse.indexes; " +
				"or export a complete image with `docker save --platform`)"},
		{kindUnavailable, connect.CodeUnavailable, "unavailable (run this again)"},
		{kindMissing, connect.CodeNotFound, "not found at the source"},
		{kindChanged, connect.CodeAborted,
			"changed during the import (run this again, with --overwrite for tags that were moved at the source)"},
		{kindDiffers, connect.CodeAborted, "left unchanged in this registry (use --overwrite to replace them)"},
	}
}

func classify(err error) problemKind {
	switch {
	case errors.Is(err, transfer.ErrDiffers):
		return kindDiffers
	case errors.Is(err, errChanged):
		return kindChanged
	case errors.Is(err, transfer.ErrGone):
		return kindMissing
	case errors.Is(err, transfer.ErrIncomplete):
		return kindIncomplete
	case transfer.Passing(err):
		return kindUnavailable
	}
	return kindFailed
}

// progressInterval is the minimum time between updates of the progress line.
const progressInterval = 200 * time.Millisecond

// report prints a line for each image that was copied or failed, and a summary. It is safe for concurrent use.
type report struct {
	showJSON func(any) error
	out, err io.Writer
	show     func(string)
	clear    func()

	mu sync.Mutex // guards the fields below and the output streams
	summary
	// reported has the names of the images and repositories that failed or were skipped.
	reported map[string]bool
	// unavailableStreak counts the consecutive images that failed because the source or target was unavailable.
	unavailableStreak        int
	phase                    string
	repository, repositories int
	bytesSent                int64
	lastDrawn                time.Time
}

func newReport(imp Importer) *report {
	r := &report{
		showJSON: imp.ShowJSON,
		out:      imp.Stdout,
		err:      imp.Stderr,
		show:     imp.ShowProgress,
		clear:    imp.ClearProgress,
		reported: map[string]bool{},
		phase:    "copying",
	}
	r.summary = summary{DryRun: imp.DryRun, Problems: []issue{}, Notes: []issue{}}
	if imp.ShowJSON != nil {
		r.out, r.err = io.Discard, io.Discard
	}
	return r
}

// imageName returns the name of an image at the source.
func imageName(im transfer.Image) string {
	if im.Tag == "" {
		return im.From + "@" + im.Digest.String()
	}
	return im.From + ":" + im.Tag
}

// update calls change with r.mu held, and redraws the progress line at most once per progressInterval.
func (r *report) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	if time.Since(r.lastDrawn) >= progressInterval {
		r.lastDrawn = time.Now()
		r.show(fmt.Sprintf("%s: repository %d of %d, %s, %s sent, %d compared, %s", r.phase, r.repository, r.repositories,
			verb.Count(r.Images, "image"), units.Bytes(r.bytesSent), r.Equal, verb.Count(len(r.Problems), "problem")))
	}
}

// printLine clears the progress line and prints a line. The caller must hold r.mu.
func (r *report) printLine(w io.Writer, format string, args ...any) {
	r.clear()
	verb.Say(w, "%s", sanitize(fmt.Sprintf(format, args...)))
}

func (r *report) sent(bytes int64) { r.update(func() { r.bytesSent += bytes }) }
func (r *report) comparing()       { r.update(func() { r.phase = "comparing" }) }
func (r *report) equal()           { r.update(func() { r.Equal, r.unavailableStreak = r.Equal+1, 0 }) }
func (r *report) startRepository(n, of int) {
	r.update(func() { r.repository, r.repositories = n, of })
}

// copied records the result of a copy. It also counts the content that a failed copy has written.
func (r *report) copied(im transfer.Image, result transfer.Result, err error) {
	r.update(func() {
		r.Images++
		r.Manifests += result.Manifests
		r.Blobs += result.Blobs
		r.Mounted += result.Mounted
		r.Bytes += result.Bytes
		if err != nil {
			return
		}
		r.unavailableStreak = 0
		for _, note := range result.Notes {
			r.Notes = append(r.Notes, issue{Image: sanitize(imageName(im)), Message: sanitize(note)})
			r.printLine(r.err, "warning: %s: %s", imageName(im), note)
		}
		if !result.Changed() {
			return
		}
		r.Copied++
		im.From = im.To
		line := fmt.Sprintf("%s %s  %.19s  %s", r.action(), imageName(im), result.Digest, units.Bytes(result.Bytes))
		if result.Was != "" && result.Was != result.Digest {
			line += fmt.Sprintf(", replacing %.19s", result.Was)
		}
		r.printLine(r.out, "%s", line)
	})
}

// skip records and prints a warning for an image that is neither copied nor compared.
func (r *report) skip(im transfer.Image, reason string) {
	r.update(func() {
		r.reported[imageName(im)], r.Notes = true, append(r.Notes, issue{Image: sanitize(imageName(im)), Message: reason})
		r.printLine(r.err, "warning: %s: %s", imageName(im), reason)
	})
}

func (r *report) action() string {
	if r.DryRun {
		return "would copy"
	}
	return "copied"
}

// problem records the first error for a name, and returns the updated unavailableStreak.
func (r *report) problem(name string, err error) (streak int) {
	r.update(func() {
		if r.reported[name] {
			return
		}
		r.reported[name] = true
		problem := issue{sanitize(name), classify(err), sanitize(err.Error())}
		r.unavailableStreak++
		if problem.Kind != kindUnavailable {
			r.unavailableStreak = 0
		}
		r.Problems, streak = append(r.Problems, problem), r.unavailableStreak
		r.printLine(r.err, "%s: %s", problem.Image, problem.Message)
	})
	return streak
}

// isReported reports whether the image has failed or was skipped.
func (r *report) isReported(im transfer.Image) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reported[imageName(im)]
}

// end prints the summary and returns the error that determines the exit code. All copies must have finished.
func (r *report) end(cause error) error {
	r.clear()
	err := r.finalError(cause)
	r.Complete = err == nil
	if cause != nil {
		r.Error = sanitize(cause.Error())
	}
	if r.showJSON != nil {
		slices.SortFunc(r.Problems, func(a, b issue) int { return cmp.Compare(a.Image, b.Image) })
		return cmp.Or(r.showJSON(r.summary), err)
	}
	r.printLine(r.out, "%s %d of %s: %s, %s with %s, %d mounted", r.action(), r.Copied, verb.Count(r.Images, "image"),
		verb.Count(r.Manifests, "manifest"), verb.Count(r.Blobs, "blob"), units.Bytes(r.Bytes), r.Mounted)
	if cause == nil && !r.DryRun {
		r.printLine(r.out, "compared: %s equal on both sides", verb.Count(r.Equal, "image"))
	}
	return err
}

func (r *report) finalError(cause error) error {
	switch {
	case errors.Is(cause, context.Canceled):
		return errors.New("the import was interrupted: run it again to continue")
	case transfer.Passing(cause):
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("%s. Run the import again to continue; "+
			"--retry-timeout sets how long it retries", sanitize(cause.Error())))
	case cause != nil:
		return errors.New(sanitize(cause.Error()))
	}
	counts := map[problemKind]int{}
	for _, p := range r.Problems {
		counts[p.Kind]++
	}
	var code connect.Code
	var parts []string
	for _, o := range outcomes() {
		if counts[o.kind] > 0 {
			code, parts = cmp.Or(code, o.code), append(parts, fmt.Sprintf("%d %s", counts[o.kind], o.advice))
		}
	}
	if parts == nil {
		return nil
	}
	return connect.NewError(code, errors.New("the import is incomplete: "+strings.Join(parts, "; ")))
}

// sanitize makes untrusted text, such as a name in an archive, safe to print on one line. It also redacts secrets.
func sanitize(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, fmt.Sprintf("%.1000s", redact.Text(text)))
}
