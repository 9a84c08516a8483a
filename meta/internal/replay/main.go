// Command replay checks META-7: at a released cluster version, the current code applies every log like the release that introduced
// the version. It compares the state hash and the results after each entry of:
//
//   - the logs that the current tests wrote (see meta/replaytest) and the logs in meta/testdata, lowered to that version;
//   - these logs with each field and enum value that the release lacks, unless excuses.txt lists it.
//
// It also fails if too few commands were accepted for the comparison to be meaningful. It does not compare reads, or the text of
// rejections. `make replay` runs it in the root folder, through .ci/replay:
//
//	replay [-brief=false] RECORDINGS BIN RELEASE...
//
// BIN holds applylog-current, and one applylog-RELEASE for each release. Releases are given oldest first.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	excusesFile = "meta/internal/replay/excuses.txt"
	// scenarioEntries is the length up to which every log of the tests is compared with the latest release, even with -brief.
	// Longer logs mostly repeat a few commands.
	scenarioEntries = 200
	// timeout ends a build that hangs.
	timeout = 30 * time.Minute
)

func main() {
	brief := flag.Bool("brief", true, "omit similar logs, and set the new fields of a message together")
	flag.Parse()
	if flag.NArg() < 3 {
		fmt.Fprintln(os.Stderr, "usage: replay [-brief=false] RECORDINGS BIN RELEASE...")
		os.Exit(2)
	}
	if err := run(flag.Arg(0), flag.Arg(1), flag.Args()[2:], *brief); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(recordings, bin string, releases []string, brief bool) (err error) {
	recorded, recordedErr := readLogs(filepath.Join(recordings, "*"), parseRecording)
	stories, storiesErr := readLogs("meta/testdata/log-*.bin", parseStoryLog)
	released, releasedErr := readLogs("meta/testdata/release-*.log.gz", parseReleaseLogs)
	excuses, excusesErr := os.ReadFile(excusesFile)
	if err := errors.Join(recordedErr, storiesErr, releasedErr, excusesErr); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var builds []*build
	for _, name := range append([]string{"current"}, releases...) {
		b, openErr := openBuild(ctx, name, filepath.Join(bin, "applylog-"+name))
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, b.close()) }()
		builds = append(builds, b)
	}
	checkers, err := newCheckers(os.Stdout, builds[0], builds[1:], string(excuses))
	if err != nil {
		return err
	}
	recorded, stored := shortestFirst(recorded), shortestFirst(slices.Concat(stories, released))
	if brief {
		recorded, stored = scenarios(recorded), dissimilar(stored, 0)
	}
	for source, logs := range bySource(recorded) {
		fmt.Printf("%s: %d logs\n", source, len(logs))
	}
	var failures []string
	for _, c := range slices.Backward(checkers) {
		c.brief = brief
		if err := c.run(recorded, stored); err != nil {
			return fmt.Errorf("compare with release %s: %w", c.release.name, err)
		}
		if brief {
			recorded = dissimilar(recorded, 0)
		}
		failures = append(failures, c.failures...)
	}
	if len(failures) > 0 {
		return fmt.Errorf("FAIL %s", strings.Join(failures, "\nFAIL "))
	}
	return nil
}

// newCheckers returns a checker for each release, with its excuses.
func newCheckers(out io.Writer, current *build, releases []*build, excuses string) (checkers []*checker, err error) {
	for _, release := range releases {
		checkers = append(checkers, &checker{pair: pair{release, current}, out: out, earlier: checkers, options: release.newerOptions()})
	}
	for line := range strings.Lines(excuses) {
		release, excuse, _ := strings.Cut(strings.TrimSpace(line), " ")
		if release == "" || strings.HasPrefix(release, "#") {
			continue
		}
		i := slices.IndexFunc(releases, func(b *build) bool { return b.name == release })
		if i < 0 {
			return nil, fmt.Errorf("%s: %q is not a release", excusesFile, release)
		}
		checkers[i].excuse(excuse)
	}
	return checkers, nil
}

func shortestFirst(logs []raftLog) []raftLog {
	slices.SortStableFunc(logs, func(a, b raftLog) int { return len(a.entries) - len(b.entries) })
	return logs
}

// scenarios omits the long logs that resemble shorter logs of the same test binary.
func scenarios(recorded []raftLog) (selected []raftLog) {
	for _, logs := range bySource(recorded) {
		selected = append(selected, dissimilar(logs, scenarioEntries)...)
	}
	return shortestFirst(selected)
}

// bySource iterates over the sources in alphabetical order, with their logs.
func bySource(logs []raftLog) iter.Seq2[string, []raftLog] {
	groups := map[string][]raftLog{}
	for _, log := range logs {
		groups[log.source] = append(groups[log.source], log)
	}
	return func(yield func(string, []raftLog) bool) {
		for _, source := range slices.Sorted(maps.Keys(groups)) {
			if !yield(source, groups[source]) {
				return
			}
		}
	}
}
