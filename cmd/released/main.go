// Command released checks that the current tree keeps everything that earlier releases offered: exported Go names, commands,
// flags, settings, JSON fields, routes and metrics. It derives these lists from each release's source tree and binary, so
// there is no list to maintain. `make compatibility` runs it:
//
//	.ci/releases | go run ./cmd/released BIN
//
// Each input line has a release's name and source folder. BIN holds pontoon and one pontoon-NAME for each release.
//
// It compares the exit codes of the commands in script/commands.txt before and after an upgrade from each release.
// It also rejects a new importable package, unless packages.go gives a reason for it.
//
// The check does not depend on file names or unexported names, and a hidden alias counts as present. It does not compare
// other behaviour, the values of constants, or which command prints which JSON object.
package main

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed exceptions.txt
var exceptions string

// build is one version of Pontoon.
type build struct {
	source *source
	binary binary
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: .ci/releases | released BIN")
		os.Exit(2)
	}
	if err := run(context.Background(), ".", os.Args[1], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, tree, bin string, releases io.Reader, out io.Writer) error {
	current, err := loadSource(ctx, tree)
	if err != nil {
		return err
	}
	bin, err = filepath.Abs(bin) // the script runs in another directory
	if err != nil {
		return err
	}
	var latest *source
	broken := 0
	lines := bufio.NewScanner(releases)
	for lines.Scan() {
		name, dir, _ := strings.Cut(lines.Text(), " ")
		released, err := loadSource(ctx, dir)
		if err != nil {
			return err
		}
		currentBuild := build{current, binary(filepath.Join(bin, "pontoon"))}
		releasedBuild := build{released, binary(filepath.Join(bin, "pontoon-"+name))}
		results, err := compare(ctx, releasedBuild, currentBuild)
		if err != nil {
			return fmt.Errorf("compare with release %s: %w", name, err)
		}
		for _, r := range results {
			broken += r.print(out, name, exceptions)
		}
		latest = released
	}
	switch {
	case lines.Err() != nil:
		return fmt.Errorf("read the list of releases: %w", lines.Err())
	case latest == nil:
		return errors.New("no release was checked: pipe the output of .ci/releases into this command")
	case broken > 0:
		return fmt.Errorf("%d released names are missing or changed: restore them or add aliases (see cmd/released/README.md)",
			broken)
	}
	return checkNewPackages(latest, current, newPackages)
}

// result is the outcome of comparing one kind of name.
type result struct {
	kind    string
	checked int
	missing []string
}

// add records one released name.
func (r *result) add(name string, present bool) {
	r.checked++
	if !present {
		r.missing = append(r.missing, name)
	}
}

// print writes the result and returns the number of missing names that are not listed in exceptions.
func (r result) print(out io.Writer, release, exceptions string) (broken int) {
	fmt.Fprintf(out, "%s: %s: %d checked\n", release, r.kind, r.checked)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(r.missing))) {
		if line := r.kind + ": " + name; !slices.Contains(strings.Split(exceptions, "\n"), line) {
			fmt.Fprintf(out, "%s: MISSING %s\n", release, line)
			broken++
		}
	}
	return broken
}

func compare(ctx context.Context, released, current build) ([]result, error) {
	commands, flags, err := compareCommands(ctx, released.binary, current.binary)
	if err != nil {
		return nil, err
	}
	settings, err := compareSettings(ctx, released.binary, current.binary)
	if err != nil {
		return nil, err
	}
	nodes, err := compareNodes(ctx, released.binary, current.binary, released.source.paths())
	if err != nil {
		return nil, err
	}
	exitCodes, err := compareExitCodes(ctx, released.binary, current.binary)
	if err != nil {
		return nil, err
	}
	results := append(compareSources(released.source, current.source, nodes.served), commands, flags, settings, nodes.routes, nodes.metrics)
	results = append(results, exitCodes)
	for _, r := range results {
		if r.checked == 0 { // an empty list would always pass
			return nil, fmt.Errorf("found no %s in the release: the check cannot read it", r.kind)
		}
	}
	return results, nil
}

func compareSources(released, current *source, served []request) []result {
	return []result{
		compareGoNames(released, current), compareJSON(released, current),
		compareRoutePatterns(released, current, served), compareMetricNames(released, current),
	}
}
