package producttest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
)

var (
	fileFlag   = flag.String("product.file", "", "TestReplay runs only this file, and prints the logs of the servers")
	resultFlag = flag.String("product.result", "", "with -product.file: write the result to this file as JSON, and print no logs")
)

const (
	// processTimeout ends a run that hangs, in real time. A run needs 3 s of CPU time, which takes minutes on an overloaded machine.
	processTimeout = 20 * time.Minute
	// stepTimeout limits a step with its probes, in simulated time.
	stepTimeout = time.Hour
)

// runResult is the result of one list of operations.
type runResult struct {
	Failure            *runFailure
	Accepted, Rejected map[string]int
	Pairs              [][2]string
	Methods            []string
}

// runFailure describes why a run ended early.
type runFailure struct {
	// Class is equal for failures that count as the same: the invariant, and the kind of operation that showed the violation.
	Class  string
	Detail string
	// Steps is the number of operations that had started.
	Steps int
}

// TestReplay runs the shrunk failures in testdata.
func TestReplay(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	if *fileFlag != "" {
		synctest.Test(t, replayInThisProcess)
		return
	}
	files, err := filepath.Glob("testdata/*.steps")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			if f := runInNewProcess(t.Context(), readSteps(t, file)).Failure; f != nil {
				t.Errorf("step %d: %s", f.Steps, f.Detail)
			}
		})
	}
}

func replayInThisProcess(t *testing.T) {
	ops := readSteps(t, *fileFlag)
	if *resultFlag == "" {
		if f := runSteps(t.Context(), ops, os.Stdout).Failure; f != nil {
			t.Errorf("step %d: %s", f.Steps, f.Detail)
		}
		return
	}
	encoded, err := json.Marshal(runSteps(t.Context(), ops, nil))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(*resultFlag, encoded, 0o600); err != nil {
		t.Fatal(err)
	}
}

// runSteps executes operations on new sites, until the first failure. log may be nil.
func runSteps(ctx context.Context, ops []model.Op, log io.Writer) runResult {
	if model.ChecksClaims(ops) {
		return runClaims(ctx, ops, log)
	}
	config := siteConfig(ops)
	config.Log = log
	w, err := site.Open(ctx, config)
	if err != nil {
		return runResult{Failure: newRunFailure(err, 0)}
	}
	d := newDriver(w)
	d.scanning, d.layout = config.Scanner, layoutOf(ops)
	limited := func(work func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		return work(ctx)
	}
	steps := 0
	next := func(run func(context.Context, model.Op) error) error {
		op := ops[steps]
		steps++
		if log != nil {
			fmt.Fprintf(log, "step %d: %s\n", steps, op)
		}
		return limited(func(ctx context.Context) error { return run(ctx, op) })
	}
	for err == nil && steps < len(ops) && !ops[steps].IsDrill() {
		err = next(d.step)
	}
	if err == nil {
		err = limited(d.finish)
	}
	if err == nil {
		err = limited(func(ctx context.Context) error { return checkJobs(ctx, w, d.model) })
	}
	drill := newDrill(d)
	for err == nil && steps < len(ops) {
		err = next(drill.run)
	}
	r := runResult{Accepted: d.model.Accepted, Rejected: d.model.Rejected, Methods: w.Called()}
	r.Pairs = slices.Collect(maps.Keys(d.model.Pairs()))
	maps.Copy(r.Accepted, drill.inflicted)
	maps.Copy(r.Rejected, drill.withheld)
	if err := errors.Join(err, w.Close()); err != nil {
		r.Failure = newRunFailure(err, steps)
	}
	return r
}

func newRunFailure(err error, steps int) *runFailure {
	class := "the sites start and stop"
	if v, ok := errors.AsType[*model.Violation](err); ok {
		class = fmt.Sprintf("%s (%s)", v.Invariant, v.Op.Kind)
	}
	return &runFailure{class, err.Error(), steps}
}

// runInNewProcess calls runSteps in a child process. A panic or a leaked goroutine is then a failure that can be shrunk, and a long
// search accumulates no memory and no files.
func runInNewProcess(ctx context.Context, ops []model.Op) runResult {
	r, err := runChild(ctx, ops)
	if err != nil {
		r.Failure = &runFailure{"the process ends normally", err.Error(), len(ops)}
	}
	return r
}

func runChild(ctx context.Context, ops []model.Op) (r runResult, err error) {
	program, err := os.Executable()
	if err != nil {
		return r, err
	}
	dir, err := os.MkdirTemp("", "run")
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)
	steps, result := filepath.Join(dir, "steps"), filepath.Join(dir, "result")
	if err := os.WriteFile(steps, formatSteps("", ops), 0o600); err != nil {
		return r, err
	}
	child := exec.CommandContext(ctx, program, "-test.run=^TestReplay$", "-test.timeout="+processTimeout.String(),
		"-product.file="+steps, "-product.result="+result)
	// A run is nearly sequential. One thread saves the CPU time of waking others, and makes scheduling more repeatable.
	child.Env = append(os.Environ(), "TMPDIR="+dir, "GOMAXPROCS=1", "GOGC=300")
	if output, err := child.CombinedOutput(); err != nil {
		return r, fmt.Errorf("%w: %.6000s", err, output)
	}
	encoded, err := os.ReadFile(result)
	if err != nil {
		return r, err
	}
	err = json.Unmarshal(encoded, &r)
	return r, err
}

// formatSteps returns a file with comment lines, and one operation on each further line.
func formatSteps(comment string, ops []model.Op) (file []byte) {
	for line := range strings.Lines(comment) {
		file = fmt.Appendln(file, "#", strings.TrimSpace(line))
	}
	for _, op := range ops {
		file = fmt.Appendln(file, op)
	}
	return file
}

func readSteps(t *testing.T, path string) (ops []model.Op) {
	t.Helper()
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(file) {
		line = bytes.TrimSpace(line)
		if len(line) == 0 || line[0] == '#' {
			continue
		}
		var op model.Op
		decoder := json.NewDecoder(bytes.NewReader(line))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&op); err != nil {
			t.Fatalf("%s: %s: %v", path, line, err)
		}
		ops = append(ops, op)
	}
	return ops
}
