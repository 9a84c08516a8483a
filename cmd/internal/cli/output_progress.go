package cli

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// progress is a status line that is overwritten in place. It prints nothing unless standard error is a terminal and the
// output format is text. It is safe for concurrent use.
type progress struct {
	// draw replaces the line and clear removes it. Both are nil if no progress is shown.
	draw  func(text string)
	clear func()

	mu        sync.Mutex // guards the fields below
	lastDrawn time.Time
	shown     bool
}

const (
	// progressInterval is the minimum time between updates of a count.
	progressInterval = 200 * time.Millisecond
	// maxProgressLine is the maximum length of the line in bytes. A line that wraps cannot be redrawn.
	maxProgressLine = 100
)

// isTerminal reports whether a stream is a character device, such as a terminal.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// show replaces the line.
func (p *progress) show(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.write(text)
}

// count shows that done of total units are complete, at most once per progressInterval. A total of 0 means unknown.
func (p *progress) count(label string, done, total int64, unit func(int64) string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.draw == nil || time.Since(p.lastDrawn) < progressInterval {
		return
	}
	text := fmt.Sprintf("%s: %s", label, unit(done))
	if total > 0 {
		text += fmt.Sprintf(" of %s (%d %%)", unit(total), done*100/total)
	}
	p.write(text)
}

// write replaces the line. The caller must hold p.mu.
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
