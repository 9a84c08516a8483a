// Command exhibits verifies that the test suite detects known defects. Each *.patch file in its directory plants a past
// or plausible bug. The command applies each patch to a copy of the source tree and requires a test to fail with the
// output that the patch specifies.
//
// # Guarantees
//
//   - The source tree is never modified. The copy contains the tracked files and the untracked files that Git does not
//     ignore.
//   - A defect counts as caught only if the command passes without the patch, and builds, runs and fails with the
//     expected output with it. A build failure, a different failure or a timeout does not count.
//   - A patch that no longer applies is an error. This package's test, which `make check` runs, also reports it.
//
// # Non-guarantees
//
// Each patch is only one example of its kind of defect, and some of the tests are probabilistic. README.md lists them.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"syscall"
	"time"
)

func main() {
	only := flag.String("only", "", "regexp of the names of the exhibits to run; empty: all")
	root := flag.String("root", ".", "the tree")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := run(ctx, *root, *only, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "exhibits:", err)
		os.Exit(1)
	}
}

// run checks all exhibits whose names match only.
func run(ctx context.Context, root, only string, out io.Writer) (err error) {
	match, err := regexp.Compile(only)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}
	all, err := load(root)
	if err != nil {
		return err
	}
	copied, err := copyTree(ctx, root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, copied.remove()) }()
	r := runner{tree: copied, out: out, passed: map[string]bool{}}
	checked, caught := 0, 0
	for _, e := range all {
		if !match.MatchString(e.name) {
			continue
		}
		checked++
		if ok, err := r.check(ctx, e); err != nil {
			return fmt.Errorf("%s: %w", e.name, err)
		} else if ok {
			caught++
		}
	}
	fmt.Fprintf(out, "%d of %d caught\n", caught, checked)
	if checked == 0 || caught < checked {
		return fmt.Errorf("%d of %d exhibits are not caught: a suite that does not see them is the defect", checked-caught, checked)
	}
	return nil
}

// runner checks exhibits one at a time in a single copy of the tree.
type runner struct {
	tree *tree
	out  io.Writer
	// passed holds the commands that are known to pass without a patch.
	passed map[string]bool
}

// check verifies that the exhibit's command passes without the patch and fails with it. An error aborts the whole run,
// because the copy may be in an unexpected state.
func (r *runner) check(ctx context.Context, e *exhibit) (caught bool, err error) {
	if command := e.run; !r.passed[command] {
		r.tree.compile(ctx, command)
		got, took := r.tree.command(ctx, e.timeout, command)
		if ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
		if problem := e.checkBaseline(got); problem != "" {
			r.printResult(e, problem, took, got.output)
			return false, nil
		}
		r.passed[command] = true
	}
	if err := r.tree.apply(ctx, e.patch); err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, r.tree.revert(ctx, e.patch)) }()
	r.tree.compile(ctx, e.run)
	got, took := r.tree.command(ctx, e.timeout, e.run)
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	problem := e.checkDetected(got)
	r.printResult(e, problem, took, got.output)
	return problem == "", nil
}

// outputTail is the number of bytes of output shown for a defect that was not caught.
const outputTail = 4000

// printResult prints one row of the result table.
func (r *runner) printResult(e *exhibit, problem string, took time.Duration, output string) {
	verdict := "caught" + e.report(output)
	if problem != "" {
		verdict = "NOT CAUGHT: " + problem
	}
	fmt.Fprintf(r.out, "%-34s %-12s %6s  %s\n", e.name, e.rule, took.Round(time.Second/10), verdict)
	if problem != "" {
		fmt.Fprintf(r.out, "  %s\n%s\n", e.run, output[max(0, len(output)-outputTail):])
	}
}
