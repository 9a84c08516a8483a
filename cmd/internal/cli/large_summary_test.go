package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// largeResult holds the samples of one size by the name of their request.
type largeResult struct {
	projects int
	samples  map[string]largeSample
}

// slowestFirst returns the names of the requests that have a target.
func (r largeResult) slowestFirst() []string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(r.samples)), isCSVExport)
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(r.samples[b].wall, r.samples[a].wall) })
	return names
}

// printLargeSummary prints a Markdown table with a column for each size.
func printLargeSummary(results []largeResult) {
	if len(results) == 0 || slices.ContainsFunc(results, func(r largeResult) bool { return len(r.slowestFirst()) == 0 }) {
		return
	}
	row := func(label string, cell func(largeResult) string) {
		for _, r := range results {
			label += " | " + cell(r)
		}
		fmt.Println("|", label, "|")
	}
	count := func(label string, isOmitted func(largeSample) bool) {
		row(label, func(r largeResult) string {
			return fmt.Sprint(len(slices.DeleteFunc(r.slowestFirst(), func(name string) bool { return isOmitted(r.samples[name]) })))
		})
	}
	ms := func(d time.Duration) string { return fmt.Sprintf("%.1f ms", d.Seconds()*1000) }
	row("measurement", func(r largeResult) string { return fmt.Sprint(r.projects, " projects") })
	row("---", func(largeResult) string { return "---" })
	count("requests", func(largeSample) bool { return false })
	count("above "+largeTarget.String(), func(s largeSample) bool { return s.wall <= largeTarget })
	count("with any sample above "+largeTarget.String(), func(s largeSample) bool { return s.slowest <= largeTarget })
	row("median request", func(r largeResult) string {
		names := r.slowestFirst()
		return ms(r.samples[names[len(names)/2]].wall)
	})
	for i, name := range results[len(results)-1].slowestFirst() {
		if i < 5 || strings.HasSuffix(name, " login") || slices.Contains(largeHighlights, name) {
			row("`"+name+"`", func(r largeResult) string { return ms(r.samples[name].wall) })
		}
	}
	fmt.Printf("\nWithout a target: CSV exports. Not timed for the admin: %q. Only rejected or redirected: %q.\n", wholeRegistryJobs, unavailable)
}

// largeHighlights are in the summary besides the logins and the slowest requests.
var largeHighlights = []string{
	"admin /ui/admin/audit", "member /ui/projects/shop/audit", "admin /ui/security", "admin /ui/security?q=" + rareCVE,
}
