package check

import (
	"embed"
	"fmt"
	"html/template"
	"io"
	"maps"
	"slices"
	"time"
)

//go:embed report.html
var pages embed.FS

// maxPages limits the Porcupine visualizations in a report. Each takes at least 40 KB.
const maxPages = 10

// page is the data for the report template.
type page struct {
	*Outcomes
	Verdict    Verdict
	Word       string
	Violations []Violation
	Models     []model
	Undecided  []Partition
	Drawings   []drawing
	Omitted    int // number of visualizations left out
	Chart      chart
	Rows       []Row
	Gaps       []gapRow
}

type model struct {
	Name string
	Count
}

// drawing is Porcupine's visualization of a partition. Page is a plain string because html/template strips the tags from
// a template.HTML value in an iframe attribute.
type drawing struct {
	Partition
	Page string
}

type gapRow struct {
	Fault string
	Gaps
}

// WriteReport writes a self-contained HTML report that loads no other files or network resources.
func (o *Outcomes) WriteReport(w io.Writer) error {
	t, err := template.New("report.html").Funcs(template.FuncMap{"time": formatDuration, "share": formatPercent, "join": formatViolationCount}).ParseFS(pages, "report.html")
	if err != nil {
		return fmt.Errorf("parse template of report: %w", err)
	}
	v := o.Verdict()
	p := &page{Outcomes: o, Verdict: v, Word: v.Word(), Violations: o.Violations(), Chart: draw(o.Samples, o.Faults),
		Rows: Availability(o.Samples, o.Faults), Gaps: o.gaps()}
	if o.Judgement != nil {
		p.addLinearizability(o.Judgement)
	}
	if err := t.Execute(w, p); err != nil {
		return fmt.Errorf("write report: %w", err)
	}
	return nil
}

func (p *page) addLinearizability(j *Judgement) {
	for _, name := range slices.Sorted(maps.Keys(j.Models)) {
		p.Models = append(p.Models, model{name, j.Models[name]})
	}
	for _, bad := range j.Bad {
		switch {
		case bad.Decision == Undecided:
			p.Undecided = append(p.Undecided, bad)
		case len(p.Drawings) < maxPages:
			p.Drawings = append(p.Drawings, drawing{bad, string(bad.Visualization)})
		default:
			p.Omitted++
		}
	}
}

// gaps returns the write pauses for each kind of fault.
func (o *Outcomes) gaps() []gapRow {
	var names []string
	for _, f := range o.Faults {
		if !slices.Contains(names, f.Name) {
			names = append(names, f.Name)
		}
	}
	slices.Sort(names)
	var rows []gapRow
	for _, name := range names {
		rows = append(rows, gapRow{name, WriteGaps(o.Samples, o.Faults, func(f Fault) bool { return f.Name == name })})
	}
	return rows
}

// formatDuration rounds a duration to about three digits.
func formatDuration(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return d.Round(100 * time.Millisecond).String()
	case d >= 10*time.Millisecond:
		return d.Round(time.Millisecond).String()
	}
	return d.Round(10 * time.Microsecond).String()
}

func formatPercent(failed, attempts int) string {
	if attempts == 0 {
		return ""
	}
	return fmt.Sprintf("%.2f %%", 100*float64(failed)/float64(attempts))
}

// formatViolationCount formats the number of a rule's violations, and how many are listed if some were dropped. It
// returns "" rather than "0" for a rule that checked nothing.
func formatViolationCount(f Finding) string {
	if f.Judged == 0 && f.Broken == 0 {
		return ""
	}
	if f.Broken > len(f.Violations) {
		return fmt.Sprintf("%d, of which %d are listed", f.Broken, len(f.Violations))
	}
	return fmt.Sprint(f.Broken)
}
