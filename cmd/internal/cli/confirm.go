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

// destructive are the flags of a verb that removes something.
type deleteFlags struct{ yes, dryRun bool }

func (d *deleteFlags) addTo(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&d.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&d.dryRun, "dry-run", false, "show what would be removed, without removing anything")
}

// confirm asks for a yes unless --yes said it. Without somebody to ask it refuses.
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

// remove shows what call would take away, asks, and has it taken away. A preview changes nothing.
func previewAndDelete[T proto.Message](a *app, cmd *cobra.Command, d deleteFlags, call func(preview bool) (T, error), describe func(w io.Writer, verb string, res T)) error {
	tell := func(verb string, res T) func(io.Writer) {
		return func(w io.Writer) { describe(w, verb, res) }
	}
	if d.dryRun || !d.yes {
		res, err := call(true)
		if err != nil {
			return err
		}
		if d.dryRun {
			return a.show(res, tell("would remove", res))
		}
		if err := a.confirmDelete(cmd, d, render(tell("This removes", res))); err != nil {
			return err
		}
	}
	res, err := call(false)
	if err != nil {
		return err
	}
	return a.show(res, tell("removed", res))
}

// agreed shows a preview as a dry run or as a question, and says whether to go on.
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
	_, _ = fmt.Fprintf(p.err, "%sContinue? [y/N] ", preview) // the answer decides, not the question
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
