package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// printer tells people or scripts what a verb has to say.
type printer struct {
	stdio
	// raw has the same streams without escaping, for terminal control, child processes and the log of a node.
	raw stdio
	// output is text or json.
	output string
}

// show writes a message as JSON, or as text does.
func (o *printer) show(m proto.Message, text func(io.Writer)) error {
	if !o.wantsJSON() {
		w := bufio.NewWriterSize(o.out, 64<<10)
		text(w)
		return w.Flush()
	}
	body, err := protojson.MarshalOptions{EmitUnpopulated: true}.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	// protojson varies its spaces on purpose; scripts and diffs want them still.
	var buf bytes.Buffer
	if err := json.Indent(&buf, body, "", "  "); err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	_, err = fmt.Fprintln(o.out, buf.String())
	return err
}

// write writes what text writes, all at once.
func (o *printer) showText(text func(io.Writer)) error {
	var buf bytes.Buffer
	text(&buf)
	_, err := o.out.Write(buf.Bytes())
	return err
}

// showJSON writes any value as JSON.
func (o *printer) showJSON(v any) error {
	enc := json.NewEncoder(o.out)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// columns writes rows as a table. Cells are escaped, so that a cell cannot add a column or a row.
func writeTable(w io.Writer, head string, rows [][]string) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(tw, head) // w is a buffer, which keeps its error
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = units.Escape(cell)
		}
		_, _ = fmt.Fprintln(tw, strings.Join(cells, "\t"))
	}
	_ = tw.Flush()
}

// when formats a time in the local zone, with its offset. Every flag that takes a time accepts the result.
func formatTime(t *timestamppb.Timestamp) string {
	if t == nil {
		return "-"
	}
	return t.AsTime().Local().Format(time.DateTime + "Z07:00")
}

// dash stands for an empty column.
func orDash(s string) string { return cmp.Or(s, "-") }

// destructive are the flags of a verb that removes something.
type deleteFlags struct{ yes, dryRun bool }

func (d *deleteFlags) addTo(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&d.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&d.dryRun, "dry-run", false, "show what would be removed, without removing anything")
}

// confirm asks for a yes unless --yes said it. Without somebody to ask it refuses.
func (o *printer) confirmDelete(cmd *cobra.Command, d deleteFlags, preview string) error {
	if d.yes {
		return nil
	}
	return o.confirm(cmd, preview, "nothing was removed")
}

// ask answers nil for a yes, and for a no an error that says otherwise.
func (o *printer) confirm(cmd *cobra.Command, preview, otherwise string) error {
	_, _ = fmt.Fprintf(o.err, "%sContinue? [y/N] ", preview) // the answer decides, not the question
	line, err := bufio.NewReader(io.LimitReader(o.in, 1024)).ReadString('\n')
	if err != nil && line == "" {
		_, _ = fmt.Fprintln(o.err)
		return usageErrorf(cmd, "confirmation required: use --yes to continue without a prompt")
	}
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return nil
	}
	return &exitError{exitFailure, errors.New(otherwise)}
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

// showLine writes one message of many as a line of JSON.
func (o *printer) showJSONLine(m proto.Message) error {
	body, err := protojson.MarshalOptions{EmitUnpopulated: true}.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	var buf bytes.Buffer
	if err := json.Compact(&buf, body); err != nil { // protojson varies its spaces on purpose
		return fmt.Errorf("encode response: %w", err)
	}
	_, err = fmt.Fprintln(o.out, buf.String())
	return err
}
