package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// printer is how commands print results and ask for confirmation.
type printer interface {
	// wantsJSON reports whether the output format is JSON.
	wantsJSON() bool
	// show prints m as JSON, or else calls text to print it. Write errors are returned by show, so text can ignore them.
	show(m proto.Message, text func(io.Writer)) error
	// showJSON prints a value that is not a protobuf message as JSON.
	showJSON(v any) error
	// showJSONLine prints one message of a stream as a single line of JSON.
	showJSONLine(m proto.Message) error
	// writeTable writes rows under a tab-separated header. Cells are escaped, so a cell cannot add a column or a row.
	writeTable(w io.Writer, header string, rows [][]string)
	// formatTime formats a time in the local zone, with its offset. Every flag that takes a time accepts the result.
	formatTime(t *timestamppb.Timestamp) string
	// prompt prints a preview and asks whether to continue. It returns nil if the user agrees. If the user declines, it
	// returns an error whose message is declined.
	prompt(cmd *cobra.Command, preview, declined string) error
	// startProgress starts a progress line, which the caller must end.
	startProgress() *progress
}

// streamPrinter is the printer of the pontoon program. It uses the standard streams.
type streamPrinter struct{ *streams }

func (p streamPrinter) wantsJSON() bool { return p.format == "json" }

func (p streamPrinter) show(m proto.Message, text func(io.Writer)) error {
	if !p.wantsJSON() {
		w := bufio.NewWriterSize(p.out, 64<<10)
		text(w)
		return w.Flush()
	}
	body, err := protojson.MarshalOptions{EmitUnpopulated: true}.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	// protojson randomizes its whitespace, but scripts and diffs need stable output.
	var buf bytes.Buffer
	if err := json.Indent(&buf, body, "", "  "); err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	_, err = fmt.Fprintln(p.out, buf.String())
	return err
}

func (p streamPrinter) showJSON(v any) error {
	enc := json.NewEncoder(p.out)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

func (p streamPrinter) showJSONLine(m proto.Message) error {
	body, err := protojson.MarshalOptions{EmitUnpopulated: true}.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	var buf bytes.Buffer
	if err := json.Compact(&buf, body); err != nil { // protojson randomizes its whitespace
		return fmt.Errorf("encode response: %w", err)
	}
	_, err = fmt.Fprintln(p.out, buf.String())
	return err
}

func (streamPrinter) writeTable(w io.Writer, header string, rows [][]string) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(tw, header) // w is a buffer, whose error the caller checks
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = units.Escape(cell)
		}
		_, _ = fmt.Fprintln(tw, strings.Join(cells, "\t"))
	}
	_ = tw.Flush()
}

func (streamPrinter) formatTime(t *timestamppb.Timestamp) string {
	if t == nil {
		return "-"
	}
	return t.AsTime().Local().Format(time.DateTime + "Z07:00")
}

// showf prints m as JSON, or else one formatted line.
func (a *app) showf(m proto.Message, format string, args ...any) error {
	return a.show(m, func(w io.Writer) { verb.Say(w, format, args...) })
}

// showText prints the output of text with a single write, regardless of the output format.
func (a *app) showText(text func(io.Writer)) error {
	var buf bytes.Buffer
	text(&buf)
	_, err := a.out.Write(buf.Bytes())
	return err
}

// orDash returns s, or "-" for an empty table cell.
func orDash(s string) string { return cmp.Or(s, "-") }

func render(write func(io.Writer)) string {
	var b strings.Builder
	write(&b)
	return b.String()
}
