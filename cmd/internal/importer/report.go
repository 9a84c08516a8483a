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
	// Complete says that the run came to its end without a problem.
	Complete bool `json:"complete"`
	DryRun   bool `json:"dryRun"`
	// Images were selected; for so many something was Copied; so many were Equal on both sides afterwards.
	Images int `json:"images"`
	Copied int `json:"copied"`
	Equal  int `json:"equal"`
	// Manifests and Blobs were sent, the latter with so many Bytes; Mounted blobs were here already, in another repository.
	Manifests int       `json:"manifests"`
	Blobs     int       `json:"blobs"`
	Mounted   int       `json:"mounted"`
	Bytes     int64     `json:"bytes"`
	Problems  []finding `json:"problems"`
	Notes     []finding `json:"notes"`
	// Error is what ended the run before its time.
	Error string `json:"error,omitempty"`
}

// finding is about an image or a repository, by its name at the source.
type finding struct {
	Image   string `json:"image"`
	Kind    kind   `json:"kind,omitempty"`
	Message string `json:"message"`
}

// kind sorts problems by what helps.
type kind string

const (
	kindFailed      kind = "failed"
	kindIncomplete  kind = "incomplete"
	kindUnavailable kind = "unavailable"
	kindMissing     kind = "missing"
	kindChanged     kind = "changed"
	kindDiffers     kind = "differs"
)

// outcome is what a kind of problem means for the run.
type outcome struct {
	kind   kind
	code   connect.Code
	advice string
}

// outcomes are worst first: the first that a run has gives its exit code.
func outcomes() []outcome {
	return []outcome{
		{kindFailed, connect.CodeUnknown, "failed"},
		{kindIncomplete, connect.CodeUnknown, "incomplete at the source (to accept an index with missing platforms, set validation.manifests.sparse.indexes; " +
			"or export a complete image with `docker save --platform`)"},
		{kindUnavailable, connect.CodeUnavailable, "unavailable (run this again)"},
		{kindMissing, connect.CodeNotFound, "not found at the source"},
		{kindChanged, connect.CodeAborted, "changed during the import (run this again, with --overwrite for tags that were moved at the source)"},
		{kindDiffers, connect.CodeAborted, "left unchanged in this registry (use --overwrite to replace them)"},
	}
}

func kindOf(err error) kind {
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

// drawEvery is how often the line of progress is written anew.
const drawEvery = 200 * time.Millisecond

// report tells how a run goes: a line for each image that was copied or failed, and a summary. Safe for concurrent use.
type report struct {
	showJSON func(any) error
	out, err io.Writer
	show     func(string)
	clear    func()

	mu sync.Mutex // guards what follows, and the streams
	summary
	// told has the names of the problems, and of what was passed over.
	told map[string]bool
	// inARow counts the problems of unavailability since anything else happened to an image.
	inARow                   int
	phase                    string
	repository, repositories int
	flowed                   int64
	drawn                    time.Time
}

func newReport(p Importer) *report {
	r := &report{showJSON: p.ShowJSON, out: p.Stdout, err: p.Stderr, show: p.ShowProgress, clear: p.ClearProgress, told: map[string]bool{}, phase: "copying"}
	r.summary = summary{DryRun: p.DryRun, Problems: []finding{}, Notes: []finding{}}
	if p.ShowJSON != nil {
		r.out, r.err = io.Discard, io.Discard
	}
	return r
}

// nameOf is as the source has it.
func nameOf(im transfer.Image) string {
	if im.Tag == "" {
		return im.From + "@" + im.Digest.String()
	}
	return im.From + ":" + im.Tag
}

// update changes the report, and shows that now and then.
func (r *report) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if change(); time.Since(r.drawn) >= drawEvery {
		r.drawn = time.Now()
		r.show(fmt.Sprintf("%s: repository %d of %d, %s, %s sent, %d compared, %s", r.phase, r.repository, r.repositories,
			verb.Count(r.Images, "image"), units.Bytes(r.flowed), r.Equal, verb.Count(len(r.Problems), "problem")))
	}
}

// say is for whoever holds mu.
func (r *report) say(w io.Writer, format string, args ...any) {
	r.clear()
	verb.Say(w, "%s", plain(fmt.Sprintf(format, args...)))
}

func (r *report) sent(bytes int64) { r.update(func() { r.flowed += bytes }) }
func (r *report) comparing()       { r.update(func() { r.phase = "comparing" }) }
func (r *report) equal()           { r.update(func() { r.Equal, r.inARow = r.Equal+1, 0 }) }
func (r *report) reached(n, of int) {
	r.update(func() { r.repository, r.repositories = n, of })
}

// copied counts what was written, also by a copy that failed.
func (r *report) copied(im transfer.Image, result transfer.Result, err error) {
	r.update(func() {
		r.Images++
		r.Manifests, r.Blobs, r.Mounted, r.Bytes = r.Manifests+result.Manifests, r.Blobs+result.Blobs, r.Mounted+result.Mounted, r.Bytes+result.Bytes
		if err != nil {
			return
		}
		r.inARow = 0
		for _, note := range result.Notes {
			r.Notes = append(r.Notes, finding{Image: plain(nameOf(im)), Message: plain(note)})
			r.say(r.err, "warning: %s: %s", nameOf(im), note)
		}
		if !result.Changed() {
			return
		}
		r.Copied++
		im.From = im.To
		line := fmt.Sprintf("%s %s  %.19s  %s", r.verb(), nameOf(im), result.Digest, units.Bytes(result.Bytes))
		if result.Was != "" && result.Was != result.Digest {
			line += fmt.Sprintf(", replacing %.19s", result.Was)
		}
		r.say(r.out, "%s", line)
	})
}

// passOver warns of an image that is neither copied nor compared.
func (r *report) passOver(im transfer.Image, why string) {
	r.update(func() {
		r.told[nameOf(im)], r.Notes = true, append(r.Notes, finding{Image: plain(nameOf(im)), Message: why})
		r.say(r.err, "warning: %s: %s", nameOf(im), why)
	})
}

func (r *report) verb() string {
	if r.DryRun {
		return "would copy"
	}
	return "copied"
}

// problem notes the first of a name, and answers how many in a row were of unavailability.
func (r *report) problem(name string, err error) (inARow int) {
	r.update(func() {
		if r.told[name] {
			return
		}
		r.told[name] = true
		f := finding{plain(name), kindOf(err), plain(err.Error())}
		if r.inARow++; f.Kind != kindUnavailable {
			r.inARow = 0
		}
		r.Problems, inARow = append(r.Problems, f), r.inARow
		r.say(r.err, "%s: %s", f.Image, f.Message)
	})
	return inARow
}

// failed says whether a problem of the image has been told.
func (r *report) failed(im transfer.Image) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.told[nameOf(im)]
}

// end writes the summary, when all else is over, and answers the error that gives the exit code.
func (r *report) end(cause error) error {
	r.clear()
	err := r.verdict(cause)
	if r.Complete = err == nil; cause != nil {
		r.Error = plain(cause.Error())
	}
	if r.showJSON != nil {
		slices.SortFunc(r.Problems, func(a, b finding) int { return cmp.Compare(a.Image, b.Image) })
		return cmp.Or(r.showJSON(r.summary), err)
	}
	r.say(r.out, "%s %d of %s: %s, %s with %s, %d mounted", r.verb(), r.Copied, verb.Count(r.Images, "image"),
		verb.Count(r.Manifests, "manifest"), verb.Count(r.Blobs, "blob"), units.Bytes(r.Bytes), r.Mounted)
	if cause == nil && !r.DryRun {
		r.say(r.out, "compared: %s equal on both sides", verb.Count(r.Equal, "image"))
	}
	return err
}

func (r *report) verdict(cause error) error {
	switch {
	case errors.Is(cause, context.Canceled):
		return errors.New("the import was interrupted: run it again to continue")
	case transfer.Passing(cause):
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("%s. Run the import again to continue; --retry-timeout sets how long it retries", plain(cause.Error())))
	case cause != nil:
		return errors.New(plain(cause.Error()))
	}
	counts := map[kind]int{}
	for _, p := range r.Problems {
		counts[p.Kind]++
	}
	var code connect.Code
	var said []string
	for _, o := range outcomes() {
		if counts[o.kind] > 0 {
			code, said = cmp.Or(code, o.code), append(said, fmt.Sprintf("%d %s", counts[o.kind], o.advice))
		}
	}
	if said == nil {
		return nil
	}
	return connect.NewError(code, errors.New("the import is incomplete: "+strings.Join(said, "; ")))
}

// plain makes text that others have chosen, such as the names in an archive, fit for a line of a terminal.
func plain(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, fmt.Sprintf("%.1000s", redact.Text(text)))
}
