package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// testProcess returns a process on a fictional host, with additional environment variables.
func testProcess(env ...string) server.Process {
	return server.Process{
		Host: config.Host{Env: append([]string{"HOME=/home/ada"}, env...), EUID: 1000, Name: "laptop"},
		Exit: func(code int) { panic(fmt.Sprintf("the process ends with %d", code)) },
	}
}

// parseConfig parses a valid configuration. An empty body stands for no configuration file.
func parseConfig(t *testing.T, body string, env ...string) *config.Loaded {
	t.Helper()
	path := "p.yml"
	if body == "" {
		path = ""
	}
	c, err := config.Parse(path, []byte(body), testProcess(env...).Host)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// newTestApp returns an app without input that writes both standard output and standard error to out.
func newTestApp(out io.Writer) *app {
	return newApp(stdio{strings.NewReader(""), out, out}, testProcess())
}

// useConnection makes the commands of an app use conn.
func useConnection(a *app, conn connection) {
	a.connect = func(context.Context) (*connection, error) { return &conn, nil }
}

// compactPrinter prints tables without header and padding, and times in a short layout in UTC, so that tests can match rows.
// It answers every prompt with an error that contains the preview.
type compactPrinter struct {
	printer
	separator, timeLayout string
}

func (p compactPrinter) writeTable(w io.Writer, _ string, rows [][]string) {
	for _, row := range rows {
		verb.Say(w, "%s", strings.Join(row, p.separator))
	}
}

func (p compactPrinter) formatTime(t *timestamppb.Timestamp) string {
	return t.AsTime().Format(p.timeLayout)
}

func (compactPrinter) prompt(_ *cobra.Command, preview, _ string) error {
	return errors.New("asked about " + preview)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
