package harborconvert

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
)

const reportTitle = "Converted from Harbor: "

// maxAppliedObjects is the limit of one `pontoon apply`.
const maxAppliedObjects = 20_000

// Kind classifies a difference between Harbor and the converted settings.
type Kind string

// The kinds, in the order of a report.
const (
	// Wider means that Pontoon allows more than Harbor, or protects less.
	Wider Kind = "wider"
	// Action means that the operator must do something before or after applying the files.
	Action  Kind = "action"
	Omitted Kind = "omitted"
	Changed Kind = "changed"
)

var (
	kinds    = []Kind{Wider, Action, Omitted, Changed}
	headings = map[Kind]string{
		Wider: "Allows more than Harbor", Action: "Needs your action", Omitted: "Not imported", Changed: "Works differently",
	}
)

// topic is one way in which a conversion can be inexact.
type topic struct {
	kind         Kind
	text, advice string
}

// note applies a topic to some objects, or to none in particular.
type note struct {
	topic   *topic
	objects []string
}

func (p *part) note(t *topic, objects ...string) { p.notes = append(p.notes, note{t, objects}) }

// Report summarizes a Result.
type Report struct {
	Projects int `json:"projects"`
	// Access and Settings count the objects in each set of files, and Secrets the variables that they refer to.
	Access      int          `json:"accessObjects"`
	Settings    int          `json:"settingsObjects"`
	Secrets     int          `json:"secrets"`
	Differences []Difference `json:"differences"`
}

// Difference is something that was not converted exactly.
type Difference struct {
	Kind    Kind     `json:"kind"`
	Text    string   `json:"text"`
	Advice  string   `json:"advice"`
	Objects []string `json:"objects,omitempty"`
}

// Report returns the counts and the sorted differences.
func (r *Result) Report() Report {
	report, objects := Report{Projects: len(r.parts) - 1}, map[*topic][]string{}
	for _, p := range r.parts {
		report.Access += len(p.access)
		report.Settings += len(p.settings) + len(p.inactive)
		report.Secrets += len(p.secrets)
		for _, n := range p.notes {
			objects[n.topic] = append(objects[n.topic], n.objects...)
		}
	}
	for set, n := range map[string]int{AccessDir: report.Access, SettingsDir: report.Settings} {
		if n > maxAppliedObjects {
			objects[largeSet] = append(objects[largeSet], set)
		}
	}
	for t, names := range objects {
		report.Differences = append(report.Differences, Difference{t.kind, t.text, t.advice, sortedSet(names)})
	}
	slices.SortFunc(report.Differences, func(a, b Difference) int {
		return cmp.Or(cmp.Compare(slices.Index(kinds, a.Kind), slices.Index(kinds, b.Kind)), cmp.Compare(a.Text, b.Text))
	})
	return report
}

// Warnings describes the names that no node has verified. Each warning has the reason for its first name.
func (r Report) Warnings() (warnings []string) {
	for _, d := range r.Differences {
		if d.Text == unresolvedUsers.text || d.Text == unresolvedGroups.text || d.Text == ambiguousGuess.text {
			warnings = append(warnings,
				fmt.Sprintf("%s\n%s (1 of %d in %s)\n%s", d.Text, units.Escape(d.Objects[0]), len(d.Objects), ReportFile, d.Advice))
		}
	}
	return warnings
}

// Text formats the report with at most limit objects for each difference, or with all if limit is 0.
func (r Report) Text(limit int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s%s, %s and %s\n", reportTitle,
		verb.Count(r.Projects, "project"), verb.Count(r.Access, "access object"), verb.Count(r.Settings, "setting"))
	for i, d := range r.Differences {
		if i == 0 || d.Kind != r.Differences[i-1].Kind {
			fmt.Fprintf(&b, "\n%s:\n", headings[d.Kind])
		}
		fmt.Fprintf(&b, "- %s\n  %s\n", d.Text, d.Advice)
		for n, object := range d.Objects {
			if n == limit && limit > 0 {
				fmt.Fprintf(&b, "    and %d more in %s\n", len(d.Objects)-n, ReportFile)
				break
			}
			fmt.Fprintf(&b, "    %s\n", units.Escape(object))
		}
	}
	return b.String()
}
