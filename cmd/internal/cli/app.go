package cli

import (
	"context"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/server"
	"github.com/pontoon-registry/pontoon/cmd/remote"
)

// app holds the state of one invocation of the program. Every command receives it.
type app struct {
	streams
	printer
	process server.Process
	getenv  func(string) string

	// configPath, socket and registry hold the global flags that select a node.
	configPath, socket string
	registry           remote.Config

	// connect returns a connection to the selected node. Commands use call, callPages and stream instead.
	connect func(context.Context) (*connection, error)
	// callTimeout limits a call, unless its service has a timeout of its own.
	callTimeout time.Duration
	// configuredSocket and registryConn cache lookups, so that the configuration and the credentials are read only once.
	configuredSocket string
	registryConn     *connection

	// decryption holds --identity and the keys that decrypt backups.
	decryption decryption

	// addConnectionFlags adds the connection flags to the commands that a text suggests. It is nil if no such flag was given.
	addConnectionFlags func(text string) string
}

// stdio holds standard input, standard output and standard error.
type stdio struct {
	in       io.Reader
	out, err io.Writer
}

// streams holds the standard streams of an invocation and its output format.
type streams struct {
	// stdio escapes control characters in the output.
	stdio
	// raw has the same streams without escaping, for terminal control, child processes and the log of a node.
	raw stdio
	// format is the value of --output: "text" or "json".
	format string
}

func newApp(raw stdio, process server.Process) *app {
	a := &app{process: process, getenv: process.Getenv, callTimeout: defaultCallTimeout}
	a.streams = streams{stdio: stdio{raw.in, &escapingWriter{dst: raw.out}, &escapingWriter{dst: raw.err}}, raw: raw}
	a.printer = streamPrinter{&a.streams}
	a.connect = a.connectToNode
	a.registry.CertDirs = remote.CertDirs(a.getenv("HOME"))
	return a
}
