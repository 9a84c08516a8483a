package check

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// MinRate is the minimum number of requests per second for a run to be meaningful.
const MinRate = 50

// Verdict summarizes the result of a run.
type Verdict struct {
	Seed       uint64
	Operations int
	Took       time.Duration
	Faults     int
	Violations int
	// Short exempts the run from MinRate. It must still have at least one request.
	Short bool
	// Unobserved lists the optional rules that had nothing to check. The run proves nothing about them.
	Unobserved []string
	// Void lists the reasons why the run is inconclusive, other than its request rate.
	Void []string
}

// Word returns PASS, FAIL or VOID. A run with a violation fails even if it is otherwise inconclusive.
func (v Verdict) Word() string {
	switch {
	case v.Violations > 0:
		return "FAIL"
	case len(v.reasons()) > 0:
		return "VOID"
	}
	return "PASS"
}

// Passed reports whether the run passed.
func (v Verdict) Passed() bool { return v.Word() == "PASS" }

func (v Verdict) rate() float64 {
	if v.Took <= 0 {
		return 0
	}
	return float64(v.Operations) / v.Took.Seconds()
}

func (v Verdict) reasons() []string {
	out := slices.Clone(v.Void)
	switch {
	case v.Operations == 0:
		out = append(out, "no operations")
	case !v.Short && v.rate() < MinRate:
		out = append(out, fmt.Sprintf("fewer than %d operations a second", MinRate))
	}
	return out
}

// String returns the final line of a run's output. Unobserved rules and reasons for a void result come last.
func (v Verdict) String() string {
	line := fmt.Sprintf("verdict: %s seed=%d operations=%d (%.0f/s) faults=%d violations=%d",
		v.Word(), v.Seed, v.Operations, v.rate(), v.Faults, v.Violations)
	if len(v.Unobserved) > 0 {
		line += fmt.Sprintf(" unobserved=%q", strings.Join(v.Unobserved, ", "))
	}
	if reasons := v.reasons(); len(reasons) > 0 {
		line += fmt.Sprintf(" void=%q", strings.Join(reasons, "; "))
	}
	return line
}

// Outcomes holds all results of a finished run. The verdict and the report are computed from it.
type Outcomes struct {
	Run Run
	// Took is how long the clients ran.
	Took      time.Duration
	Samples   []Sample
	Faults    []Fault
	Judgement *Judgement
	Findings  []Finding
	// Others lists violations that the test suite found outside this package.
	Others []Violation
	// Required lists the rules and models that must have checked something.
	Required []string
	// History is the recorder's error, if any.
	History error
	// Short exempts the run from MinRate. Void lists the suite's own reasons why the run is inconclusive.
	Short bool
	Void  []string
	// Notes holds extra lines for the report, such as the binary, the command and anything that is missing.
	Notes []string
}

// Violations returns all recorded violations.
func (o *Outcomes) Violations() []Violation {
	out := slices.Clone(o.Others)
	if o.Judgement != nil {
		out = append(out, o.Judgement.Violations()...)
	}
	for _, f := range o.Findings {
		out = append(out, f.Violations...)
	}
	return out
}

// Verdict computes the result. A run is void if a partition is undecided, a required rule checked nothing, or the history
// is incomplete.
func (o *Outcomes) Verdict() Verdict {
	v := Verdict{Seed: o.Run.Seed, Operations: len(o.Samples), Took: o.Took, Faults: len(o.Faults), Violations: len(o.Others),
		Short: o.Short, Void: slices.Clone(o.Void)}
	checked := map[string]int{}
	if o.Judgement != nil {
		v.Violations += len(o.Judgement.Violations())
		if n := o.Judgement.Undecided(); n > 0 {
			v.Void = append(v.Void, fmt.Sprintf("%d partitions of the history are not decided", n))
		}
		for model, n := range o.Judgement.Models {
			checked[model] = n.Operations
		}
	}
	for _, f := range o.Findings {
		v.Violations += f.Broken
		checked[f.Rule] = f.Judged
		if f.Judged == 0 && f.Broken == 0 && !slices.Contains(o.Required, f.Rule) {
			v.Unobserved = append(v.Unobserved, f.Rule)
		}
	}
	for _, rule := range o.Required {
		if checked[rule] == 0 {
			v.Void = append(v.Void, rule+" had nothing to judge")
		}
	}
	if o.History != nil {
		v.Void = append(v.Void, "history: "+o.History.Error())
	}
	return v
}
