package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/setup"
)

// Exit codes. exitCodes describes them.
const (
	exitOK = iota
	exitFailure
	exitUsage
	exitNotFound
	exitConflict
	exitUnavailable
	exitWarnings
	exitDrift
)

// exitDataDirRemoved is the exit code of a cluster member whose data directory was removed. A new start replaces the
// member.
const exitDataDirRemoved = 71

// exitCodes describes every exit code, for `pontoon help exit-codes` and the reference page. Codes 70 and 72 have no
// constant here, because package cluster exits with them directly.
var exitCodes = []struct {
	code    int
	meaning string
}{
	{exitOK, "Success."},
	{exitFailure, "The command failed, or a check found a problem."},
	{exitUsage, "Invalid arguments, flags or configuration."},
	{exitNotFound, "The object was not found."},
	{exitConflict, "Conflict: the object already exists, has changed or is in use, " +
		"a lock is held, or `pontoon policy explain` finds a violation. " +
		"For `pontoon serve`: the node is no longer a cluster member, or the data directory of a single node was removed."},
	{exitUnavailable,
		"Unavailable: no node responds, the node is not ready, the cluster has no quorum, or a timeout or limit was reached."},
	{exitWarnings, "`pontoon doctor` found only warnings."},
	{exitDrift, "`pontoon apply --check` found drift: the registry differs from the files."},
	{70, "The node stopped because its disk is not responding."},
	{exitDataDirRemoved, "The node stopped because its data directory was removed. It is a cluster member and can be started again."},
	{72, "The node stopped because it ran out of file descriptors."},
}

// exitCodeNote is the exception to exitCodes.
const exitCodeNote = "`pontoon lock acquire NAME -- COMMAND` exits with the code of COMMAND."

// exitCodeHelp returns the text of `pontoon help exit-codes`.
func exitCodeHelp() string {
	var text strings.Builder
	for _, e := range exitCodes {
		fmt.Fprintf(&text, "  %2d  %s\n", e.code, strings.ReplaceAll(e.meaning, ". ", ".\n      "))
	}
	return text.String() + "\n" + exitCodeNote
}

// usageError reports invalid arguments or flags.
type usageError struct {
	text string
	// reason, if set, is the text without the command and its usage line.
	reason string
}

func (e *usageError) Error() string { return e.text }

func usageErrorf(cmd *cobra.Command, format string, args ...any) error {
	reason := fmt.Sprintf(format, args...)
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			reason += seeFlags(cmd, err)
		}
	}
	return &usageError{text: fmt.Sprintf("%s: %s\nUsage: %s (see --help)", cmd.CommandPath(), reason, cmd.UseLine()), reason: reason}
}

// exitError is an error with a specific exit code. If err is nil, no message is printed.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// reportedError is an error that has already been printed.
type reportedError struct{ error }

func (e *reportedError) Unwrap() error { return e.error }

// isSilent reports whether an error has no message, or has already been printed.
func isSilent(err error) bool {
	var reported *reportedError
	return err.Error() == "" || errors.As(err, &reported)
}

// exitCode returns the exit code for the error of a command.
func exitCode(err error) int {
	var coded *exitError
	var usage *usageError
	var configErr *config.Error
	var apiErr *connect.Error
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &coded):
		return coded.code
	case errors.Is(err, cluster.ErrDeparted), errors.Is(err, cluster.ErrOtherCluster), errors.Is(err, cluster.ErrOnly):
		return exitConflict // a restart cannot help: see deploy/pontoon.service
	case errors.Is(err, setup.ErrExists):
		return exitConflict
	case errors.Is(err, cluster.ErrTaken):
		return exitDataDirRemoved
	case errors.As(err, &usage), errors.As(err, &configErr):
		return exitUsage
	case errors.As(err, &apiErr):
		return exitCodeOfStatus(apiErr.Code())
	case errors.Is(err, context.DeadlineExceeded):
		return exitUnavailable
	}
	return exitFailure
}

func exitCodeOfStatus(code connect.Code) int {
	switch code {
	case connect.CodeInvalidArgument, connect.CodeOutOfRange:
		return exitUsage
	case connect.CodeNotFound:
		return exitNotFound
	case connect.CodeAborted, connect.CodeFailedPrecondition, connect.CodeAlreadyExists:
		return exitConflict
	case connect.CodeUnavailable, connect.CodeDeadlineExceeded, connect.CodeResourceExhausted:
		return exitUnavailable
	}
	return exitFailure
}

// printError prints the error that ends the program, with secrets redacted and control characters escaped.
func printError(w io.Writer, err error) {
	text := errorMessage(err)
	if connect.IsWireError(err) { // a newline may come from a name that another user chose
		text = strings.ReplaceAll(text, "\n", "\n  ")
	}
	first, _, _ := strings.Cut(text, " ")
	// A usage error already starts with the program name.
	if usage := (*usageError)(nil); !errors.As(err, &usage) || strings.TrimSuffix(first, ":") != "pontoon" {
		text = "pontoon: " + text
	}
	_, _ = fmt.Fprintln(w, escapeLines(redact.Text(text)))
}

// errorMessage returns the text of an error. For an API error, it omits the status code.
func errorMessage(err error) string {
	if completed, ok := errors.AsType[*completedError](err); ok {
		return completed.text
	}
	var apiErr *connect.Error
	if errors.As(err, &apiErr) {
		return apiErr.Message()
	}
	return err.Error()
}
