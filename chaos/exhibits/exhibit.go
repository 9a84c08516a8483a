package main

import (
	"bufio"
	"bytes"
	"fmt"
	"net/textproto"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// exhibit is a patch that plants a defect. Its file starts with a MIME-style header:
//
//	Breaks: the behavior that the patch breaks
//	Rule:   the invariant that it violates
//	Run:    the command that must fail, run without a shell
//	Fails:  a regular expression that the command's output must match; a group named report is printed
//	Within: the command's timeout
//
// A blank line, an optional explanation and the diff follow.
type exhibit struct {
	name, breaks, rule, run string
	fails                   *regexp.Regexp
	timeout                 time.Duration
	patch                   []byte
}

// folder is the directory of the patches, relative to the repository root.
const folder = "chaos/exhibits"

// load reads all exhibits under root, sorted by name.
func load(root string) ([]*exhibit, error) {
	paths, err := filepath.Glob(filepath.Join(root, folder, "*.patch"))
	if err != nil {
		return nil, err
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("there are no exhibits in %s: run it where the tree is", filepath.Join(root, folder))
	}
	all := make([]*exhibit, len(paths))
	for i, path := range paths {
		body, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		if all[i], err = parse(strings.TrimSuffix(filepath.Base(path), ".patch"), body); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return all, nil
}

// parse parses a patch file.
func parse(name string, body []byte) (*exhibit, error) {
	header, err := textproto.NewReader(bufio.NewReader(bytes.NewReader(body))).ReadMIMEHeader()
	if err != nil {
		return nil, fmt.Errorf("read the header: %w", err)
	}
	for _, field := range []string{"Breaks", "Rule", "Run", "Fails", "Within"} {
		if len(header[field]) != 1 || header.Get(field) == "" {
			return nil, fmt.Errorf("the header must have one %s", field)
		}
	}
	if len(header) != 5 {
		return nil, fmt.Errorf("the header has fields that mean nothing: %v", header)
	}
	e := &exhibit{name: name, breaks: header.Get("Breaks"), rule: header.Get("Rule"), run: header.Get("Run"), patch: body}
	if e.fails, err = regexp.Compile(header.Get("Fails")); err != nil {
		return nil, fmt.Errorf("header Fails: %w", err)
	}
	if e.timeout, err = time.ParseDuration(header.Get("Within")); err != nil {
		return nil, fmt.Errorf("header Within: %w", err)
	}
	if !bytes.Contains(body, []byte("\ndiff --git ")) {
		return nil, fmt.Errorf("there is no diff in it")
	}
	return e, nil
}

// outcome is the result of running a command.
type outcome struct {
	output string
	// err is nil if the command succeeded.
	err error
	// timedOut means that the command was killed at its deadline.
	timedOut bool
}

// checkBaseline returns what is wrong with a run without the patch, or "" if it passed.
func (e *exhibit) checkBaseline(o outcome) string {
	switch {
	case o.err != nil:
		return fmt.Sprintf("the suite fails without it: %v", o.err)
	case strings.Contains(o.output, "[no tests to run]"):
		return "the suite has no such test"
	}
	return ""
}

// checkDetected returns why a run with the patch does not count as detecting the defect, or "" if it does.
func (e *exhibit) checkDetected(o outcome) string {
	switch {
	case o.timedOut:
		return fmt.Sprintf("the command did not end within %v", e.timeout)
	case o.err == nil:
		return "the command passes"
	case strings.Contains(o.output, "[build failed]") || strings.Contains(o.output, "[setup failed]"):
		return "the tests do not build"
	case !e.fails.MatchString(o.output):
		return fmt.Sprintf("it fails (%v), but by other words than %q", o.err, e.fails)
	}
	return ""
}

// report returns a colon and the text that the group named report matches in output, or "" if there is none.
func (e *exhibit) report(output string) string {
	match, group := e.fails.FindStringSubmatch(output), e.fails.SubexpIndex("report")
	if match == nil || group < 0 {
		return ""
	}
	return ": " + match[group]
}
