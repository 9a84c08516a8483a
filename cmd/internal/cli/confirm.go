package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// deleteFlags holds --yes and --dry-run of a command that deletes something.
type deleteFlags struct{ yes, dryRun bool }

func (d *deleteFlags) addTo(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&d.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&d.dryRun, "dry-run", false, "show what would be removed, without removing anything")
}

// confirmDelete asks for confirmation unless --yes was given. It fails if no reply can be read.
func (a *app) confirmDelete(cmd *cobra.Command, d deleteFlags, preview string) error {
	if d.yes {
		return nil
	}
	return a.prompt(cmd, preview, "nothing was removed")
}

// confirm prints a preview and returns an error unless the user agrees to the change.
func (a *app) confirm(cmd *cobra.Command, preview string) error {
	return a.prompt(cmd, preview, "nothing was changed")
}

// previewAndDelete previews a deletion, asks for confirmation, and deletes. call sends the request, and must change
// nothing if preview is set. describe prints a response, with an action such as "would remove".
func previewAndDelete[T proto.Message](
	a *app, cmd *cobra.Command, d deleteFlags, call func(preview bool) (T, error), describe func(w io.Writer, action string, res T),
) error {
	text := func(action string, res T) func(io.Writer) {
		return func(w io.Writer) { describe(w, action, res) }
	}
	if d.dryRun || !d.yes {
		res, err := call(true)
		if err != nil {
			return err
		}
		if d.dryRun {
			return a.show(res, text("would remove", res))
		}
		if err := a.confirmDelete(cmd, d, render(text("This removes", res))); err != nil {
			return err
		}
	}
	res, err := call(false)
	if err != nil {
		return err
	}
	return a.show(res, text("removed", res))
}

// confirmChange reports whether to apply a change. With --dry-run it prints the preview and returns false. Without --yes
// it prints the preview and asks for confirmation.
func (a *app) confirmChange(cmd *cobra.Command, c verb.Consent, preview proto.Message, text func(io.Writer)) (bool, error) {
	switch {
	case c.Dry:
		return false, a.show(preview, text)
	case c.Yes:
		return true, nil
	}
	err := a.confirm(cmd, render(text))
	return err == nil, err
}

func (p streamPrinter) prompt(cmd *cobra.Command, preview, declined string) error {
	_, _ = fmt.Fprintf(p.err, "%sContinue? [y/N] ", preview) // only the reply matters, so a write error is ignored
	line, err := bufio.NewReader(io.LimitReader(p.in, 1024)).ReadString('\n')
	if err != nil && line == "" {
		_, _ = fmt.Fprintln(p.err)
		return usageErrorf(cmd, "confirmation required: use --yes to continue without a prompt")
	}
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return nil
	}
	return &exitError{exitFailure, errors.New(declined)}
}
