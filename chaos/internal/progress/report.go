package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

const (
	module = "github.com/pontoon-registry/pontoon/"
	// slowSeconds is the duration from which a passing test is printed.
	slowSeconds = 60
)

// event is a line of go test -json; see go doc cmd/test2json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// packageRun is a package whose tests have started.
type packageRun struct {
	running []string // oldest first
	output  []event  // of the package itself, and of unfinished tests
	passed  string   // the test whose PASS or SKIP line has arrived, but not yet its final event
}

type report struct {
	out      io.Writer
	begun    time.Time
	packages map[string]*packageRun
	finished int
	failed   []string
	notices  map[string]bool // already printed
}

func newReport(out io.Writer) *report {
	return &report{out: out, begun: time.Now(), packages: map[string]*packageRun{}, notices: map[string]bool{}}
}

func (r *report) addLine(line string) {
	var e event
	if err := json.Unmarshal([]byte(line), &e); err != nil {
		fmt.Fprint(r.out, line)
		return
	}
	if e.Package == "" {
		fmt.Fprint(r.out, e.Output) // from the compiler
		return
	}
	p := r.packages[e.Package]
	if p == nil {
		p = &packageRun{}
		r.packages[e.Package] = p
	}
	switch e.Action {
	case "output":
		r.addOutput(p, e)
	case "run", "cont":
		p.running = append(p.running, e.Test)
	case "pause":
		p.stop(e.Test)
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.finishPackage(p, e)
		} else {
			r.finishTest(p, e)
		}
	}
}

func (r *report) addOutput(p *packageRun, e event) {
	// go test attributes a timeout, a crash or a data race to the parallel test that has just passed (golang/go#57305).
	if e.Test == p.passed {
		e.Test = ""
	}
	if strings.HasPrefix(e.Output, "--- PASS: "+e.Test+" ") || strings.HasPrefix(e.Output, "--- SKIP: "+e.Test+" ") {
		p.passed = e.Test
	}
	isNotice := strings.Contains(e.Output, "NOT RUN") || strings.Contains(e.Output, "is not tried")
	if isNotice && !r.notices[e.Output] {
		r.notices[e.Output] = true
		fmt.Fprint(r.out, e.Output)
	}
	if !strings.HasPrefix(e.Output, "=== PAUSE ") && !strings.HasPrefix(e.Output, "=== CONT ") {
		p.output = append(p.output, e)
	}
}

func (r *report) finishTest(p *packageRun, e event) {
	p.stop(e.Test)
	p.passed = ""
	isSubtest := strings.Contains(e.Test, "/")
	if e.Action == "fail" && isSubtest {
		return // printed with its parent, whose output may explain it
	}
	subtests := e.Test + "/"
	output := p.take(func(o event) bool { return o.Test == e.Test || strings.HasPrefix(o.Test, subtests) })
	switch {
	case e.Action == "fail":
		r.failed = append(r.failed, folder(e.Package)+" "+e.Test)
		fmt.Fprint(r.out, output)
	case e.Elapsed >= slowSeconds && !isSubtest:
		fmt.Fprintf(r.out, "--- PASS: %s (%.0fs)\n", e.Test, e.Elapsed)
	}
}

func (r *report) finishPackage(p *packageRun, e event) {
	delete(r.packages, e.Package)
	if e.Action == "skip" {
		return // it has no tests
	}
	r.finished++
	fmt.Fprint(r.out, p.take(func(o event) bool {
		return e.Action == "fail" || strings.HasPrefix(o.Output, "ok ") || strings.HasPrefix(o.Output, "verdict:")
	}))
	listed := slices.ContainsFunc(r.failed, func(name string) bool { return strings.HasPrefix(name, folder(e.Package)+" ") })
	if e.Action == "fail" && !listed {
		r.failed = append(r.failed, folder(e.Package))
	}
}

func (r *report) printStatus() {
	var running []string
	for _, name := range slices.Sorted(maps.Keys(r.packages)) {
		running = append(running, folder(name)+r.packages[name].oldestTest())
	}
	activity := "compiling"
	if len(running) > 0 {
		activity = "running " + strings.Join(running, ", ")
	}
	fmt.Fprintf(r.out, "... %s, %d packages done: %s\n", time.Since(r.begun).Round(time.Second), r.finished, activity)
}

// finish prints the output of interrupted packages, and lists all failures.
func (r *report) finish() {
	for _, name := range slices.Sorted(maps.Keys(r.packages)) {
		r.finishPackage(r.packages[name], event{Action: "fail", Package: name})
	}
	for _, name := range r.failed {
		fmt.Fprintln(r.out, "FAILED:", name)
	}
}

func (p *packageRun) stop(test string) {
	p.running = slices.DeleteFunc(p.running, func(name string) bool { return name == test })
}

// oldestTest returns the longest-running test, or its longest-running subtest, in parentheses.
func (p *packageRun) oldestTest() string {
	if len(p.running) == 0 {
		return ""
	}
	oldest := p.running[0]
	for _, name := range p.running {
		if path.Dir(name) == oldest {
			oldest = name
		}
	}
	return " (" + oldest + ")"
}

// take removes the selected output and returns it as one string, so that other steps cannot print between its lines.
func (p *packageRun) take(selected func(event) bool) string {
	var text strings.Builder
	kept := p.output[:0]
	for _, o := range p.output {
		if selected(o) {
			text.WriteString(o.Output)
		} else {
			kept = append(kept, o)
		}
	}
	p.output = kept
	return text.String()
}

func folder(importPath string) string { return strings.TrimPrefix(importPath, module) }
