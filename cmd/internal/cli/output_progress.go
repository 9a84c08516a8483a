package cli

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// progress is one line that is written over, for somebody who watches a terminal; for all others it does nothing. Safe for
// concurrent use.
type progress struct {
	// draw replaces the line and clear removes it. Both are nil if no progress is shown.
	draw  func(text string)
	clear func()

	mu        sync.Mutex // guards what follows
	lastDrawn time.Time
	shown     bool
}

const (
	// progressEvery is how often a count is drawn anew.
	progressInterval = 200 * time.Millisecond
	// lineBound keeps the line within a terminal's, in bytes.
	maxProgressLine = 100
)

// terminal says whether somebody may sit at the other end of a stream.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// show writes over the line.
func (p *progress) show(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.write(text)
}

// count shows what has been done of all, now and then; all 0 is not known.
func (p *progress) count(what string, done, all int64, unit func(int64) string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.draw == nil || time.Since(p.lastDrawn) < progressInterval {
		return
	}
	text := fmt.Sprintf("%s: %s", what, unit(done))
	if all > 0 {
		text += fmt.Sprintf(" of %s (%d %%)", unit(all), done*100/all)
	}
	p.write(text)
}

// write is for whoever holds mu.
func (p *progress) write(text string) {
	if p.draw != nil {
		p.draw(text)
		p.lastDrawn, p.shown = time.Now(), true
	}
}

// end clears the line.
func (p *progress) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shown {
		p.clear()
		p.shown = false
	}
}

// decimal writes a count for people.
func formatDecimal(n int64) string { return fmt.Sprint(n) }

func (p streamPrinter) startProgress() *progress {
	if !isTerminal(p.raw.err) || p.wantsJSON() {
		return &progress{}
	}
	write := func(text string) {
		text = units.Escape(text)
		_, _ = fmt.Fprintf(p.raw.err, "\r\x1b[K%s", text[:min(len(text), maxProgressLine)]) // progress is optional
	}
	return &progress{draw: write, clear: func() { write("") }}
}
