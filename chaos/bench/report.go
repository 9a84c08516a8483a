package bench

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
)

// Report holds the results of a whole run.
type Report struct {
	Rounds     int      `json:"rounds"`
	Conditions []string `json:"conditions"` // descriptions of the machine, programs and settings
	Missing    []string `json:"missing"`    // descriptions of what did not run
	Results    []Result `json:"results"`
}

// Save writes the report as JSON, replacing the file atomically.
func (r *Report) Save(path string) error {
	content, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return fmt.Errorf("encode the report: %w", err)
	}
	if err := os.WriteFile(path+".new", append(content, '\n'), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Markdown formats the conditions and a table of all metrics.
func (r *Report) Markdown() string {
	var out strings.Builder
	for _, line := range r.Conditions {
		fmt.Fprintf(&out, "- %s\n", line)
	}
	fmt.Fprintf(&out, "- Each figure is the median of the rounds (%d). Above 1 a ratio says that Pontoon is ahead; "+
		"in brackets are its lowest and highest round. A side with failures has none.\n", r.Rounds)
	for _, line := range r.Missing {
		fmt.Fprintf(&out, "- NOT RUN: %s\n", line)
	}
	fmt.Fprintf(&out, "\n| load | %s | %s | ratio | %s | ratio | other | ratio |\n|%s\n", Pontoon, Distribution, Zot, strings.Repeat("---|", 8))
	for _, result := range r.Results {
		for i, row := range result.Rows {
			title := result.Title
			if i > 0 {
				title = "the same"
			}
			fmt.Fprintf(&out, "| %s (%s) | %s |\n", title, row.Figure, strings.Join(row.columns(), " | "))
		}
	}
	return out.String()
}

// columns returns the first side's value, followed by the value and ratio for distribution, for zot and for all other
// sides.
func (r Row) columns() []string {
	columns := make([]string, 7)
	columns[0] = r.Cells[0].text()
	for _, c := range r.Cells[1:] {
		at, text := 5, c.Side+": "+c.text()
		switch c.Side {
		case Distribution:
			at, text = 1, c.text()
		case Zot:
			at, text = 3, c.text()
		}
		if columns[at] != "" {
			columns[at] += "; "
			columns[at+1] += "; "
		}
		columns[at] += text
		columns[at+1] += c.ratio()
	}
	return columns
}

func (c Cell) text() string {
	switch {
	case c.Value == nil:
		return c.Absent
	case c.Failed > 0:
		return fmt.Sprintf("%s (%d failed in all)", formatNumber(c.Value.Median), c.Failed)
	}
	return formatNumber(c.Value.Median)
}

func (c Cell) ratio() string {
	if c.Ratio == nil {
		return "none"
	}
	return fmt.Sprintf("%s (%s to %s)", formatNumber(c.Ratio.Median), formatNumber(c.Ratio.Lowest), formatNumber(c.Ratio.Highest))
}

// String formats a load's metrics and each side's cost per operation.
func (r Result) String() string {
	var out strings.Builder
	fmt.Fprintf(&out, "%s: %s (%.0f s)", r.Name, r.Title, r.Seconds)
	for _, row := range r.Rows {
		fmt.Fprintf(&out, "\n%s:", row.Figure)
		for _, c := range row.Cells {
			fmt.Fprintf(&out, " %s %s", c.Side, c.text())
			if c.Ratio != nil {
				fmt.Fprintf(&out, ", ratio %s", c.ratio())
			}
			out.WriteString(";")
		}
	}
	for _, o := range r.Sides {
		if len(o.Turns) > 0 {
			fmt.Fprintf(&out, "\n%s: %s", o.Name, o.costs())
		}
		if o.Failure != "" {
			fmt.Fprintf(&out, "\n%s FAILED: %s", o.Name, o.Failure)
		}
	}
	return out.String()
}

func (o Outcome) costs() string {
	var sum Cost
	var operations, requests int
	for _, t := range o.Turns {
		operations += t.Operations
		requests += t.requests()
		sum.CPU += t.CPU
		sum.S3CPU += t.S3CPU
		sum.Proposals += t.Proposals
		sum.Memory = max(sum.Memory, t.Memory)
	}
	if sum.CPU == 0 { // not measured
		return fmt.Sprintf("%d MiB for %d operations", sum.Memory>>20, operations)
	}
	each := func(all float64) string { return formatNumber(all / float64(max(operations, 1))) }
	text := fmt.Sprintf("%d MiB, %s s of CPU for %d operations; each %s ms of CPU", sum.Memory>>20, formatNumber(sum.CPU), operations, each(1000*sum.CPU))
	if sum.Proposals > 0 {
		text += fmt.Sprintf(", %s proposals", each(float64(sum.Proposals)))
	}
	return text + fmt.Sprintf(", %s S3 requests, %s ms of S3's CPU", each(float64(requests)), each(1000*sum.S3CPU))
}

// formatNumber formats v with about three significant digits and thousands separators.
func formatNumber(v float64) string {
	decimals := 0
	switch {
	case v == math.Trunc(v) || v >= 100:
	case v >= 10:
		decimals = 1
	case v >= 0.1:
		decimals = 2
	default:
		decimals = 1 - int(math.Floor(math.Log10(v)))
	}
	text := strconv.FormatFloat(v, 'f', decimals, 64)
	for at := len(text) - 3; decimals == 0 && at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}
