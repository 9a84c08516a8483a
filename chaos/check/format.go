package check

import (
	"fmt"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
)

// describeFailure lists the first operation that is missing from the longest partial linearization, followed by the last
// operations that were called before it returned.
func describeFailure(ops []porcupine.Operation, placed map[*Operation]bool) []string {
	var first *Operation
	for _, o := range ops {
		in := o.Input.(*Operation)
		if !placed[in] && in.Outcome != Unknown && (first == nil || in.Return < first.Return) {
			first = in
		}
	}
	if first == nil {
		return []string{"no single operation can be blamed"}
	}
	lines := []string{"fits nowhere: " + first.String()}
	var before []*Operation
	for _, o := range ops {
		if in := o.Input.(*Operation); in != first && in.Call <= first.Return {
			before = append(before, in)
		}
	}
	slices.SortFunc(before, func(a, b *Operation) int { return int(b.Return - a.Return) })
	for _, o := range before[:min(len(before), 8)] {
		lines = append(lines, "before it:    "+o.String())
	}
	return lines
}

// brief formats the operation for a visualization, which already shows its times and client.
func (o *Operation) brief() string {
	words := []string{string(o.Kind)}
	for _, word := range []string{o.Key, shortDigest(o.Input)} {
		if word != "" {
			words = append(words, word)
		}
	}
	if o.Expect != "" {
		words = append(words, "if "+shortDigest(o.Expect))
	}
	if o.Token != 0 {
		words = append(words, fmt.Sprintf("token %d", o.Token))
	}
	if o.Outcome != Done {
		words = append(words, string(o.Outcome))
	}
	if o.Kind.Reads() || o.Output != "" {
		words = append(words, "-> "+orNothing(shortDigest(o.Output)))
	}
	return strings.Join(words, " ")
}

// String formats the operation on one line.
func (o *Operation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%.4fs to %.4fs client %d", o.Call.Seconds(), o.Return.Seconds(), o.Client)
	for _, word := range []string{"at " + o.Node, string(o.Kind), o.Repo, o.Key, shortDigest(o.Input), "expecting " + shortDigest(o.Expect)} {
		if word != "" && word != "at " && word != "expecting " {
			b.WriteString(" " + word)
		}
	}
	if o.Token != 0 {
		fmt.Fprintf(&b, " token %d", o.Token)
	}
	fmt.Fprintf(&b, ": %s", o.Outcome)
	if o.Status != 0 {
		fmt.Fprintf(&b, " %d", o.Status)
	}
	if o.Revision != 0 {
		fmt.Fprintf(&b, " at index %d", o.Revision)
	}
	if o.Kind.Reads() || o.Output != "" {
		fmt.Fprintf(&b, " %s", orNothing(shortDigest(o.Output)))
	}
	return b.String()
}

func orNothing(s string) string {
	if s == "" {
		return "nothing"
	}
	return s
}

// shortDigest abbreviates a SHA-256 digest to 12 characters.
func shortDigest(digest string) string {
	if rest, ok := strings.CutPrefix(digest, "sha256:"); ok && len(rest) > 12 {
		return rest[:12]
	}
	return digest
}
