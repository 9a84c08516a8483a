// Command progress turns the output of go test -json into a short, live report. .ci/test runs it.
//
// It prints each package when it finishes, each failed test with its output when it fails, and the running tests twice a minute.
// For a passing test it prints only the lines that report a part as NOT RUN, and the duration if it is a minute or more.
// Its exit code does not depend on the results: use the exit code of go test.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

const statusInterval = 30 * time.Second

func main() {
	if err := run(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "read the output of go test:", err)
		os.Exit(1)
	}
}

func run(in io.Reader, out io.Writer) error {
	lines := make(chan string, 1024)
	var readErr error // valid once lines is closed
	go func() {
		defer close(lines)
		reader := bufio.NewReader(in)
		for readErr == nil {
			var line string
			line, readErr = reader.ReadString('\n')
			lines <- line
		}
	}()
	r := newReport(out)
	tick := time.NewTicker(statusInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			r.printStatus()
		case line, open := <-lines:
			if open {
				r.addLine(line)
				continue
			}
			r.finish()
			if errors.Is(readErr, io.EOF) {
				return nil
			}
			return readErr
		}
	}
}
