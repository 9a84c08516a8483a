package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newGCVerify(a *app) *cobra.Command {
	var mark bool
	cmd := &cobra.Command{
		Use: "verify", Short: "Check that the metadata and the object store are consistent",
		Long: "Recompute all references from the manifests, and compare them with the stored references, the counters and the\n" +
			"names and sizes of the objects in the store. Differences are listed, and the exit code is then 1.\n\n" +
			"The command does not read the contents of layers. To find changed bytes, use `pontoon storage scrub --wait`.\n\n" +
			"The command changes nothing unless you use --mark-lost. That flag marks layers that are missing from the store as\n" +
			"lost. The registry then reports them as absent, and the next push of such a layer repairs every image that uses it.",
		Example: "  pontoon gc verify\n  pontoon gc verify --mark-lost\n  pontoon gc verify -o json | jq .difference",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &adminv1.VerifyStoreRequest{MarkLost: mark}
			var sum *adminv1.VerifySum
			p := a.startProgress()
			untimed := collectionService.withTimeout(noTimeout)
			err := stream(cmd.Context(), a, untimed, collectionClient.VerifyStore, req, func(m *adminv1.VerifyStoreResponse) error {
				sum = m.GetSum()
				return a.showVerifyMessage(p, m)
			})
			p.end()
			if err != nil {
				return err
			}
			switch n := sum.GetDifferences(); n {
			case 0:
				return nil
			case 1:
				return &exitError{exitFailure, errors.New("1 difference")}
			default:
				return &exitError{exitFailure, fmt.Errorf("%d differences", n)}
			}
		},
	}
	cmd.Flags().BoolVar(&mark, "mark-lost", false, "mark layers that are missing from the store as lost")
	return cmd
}

// showVerifyMessage prints one message of a store verification.
func (a *app) showVerifyMessage(p *progress, m *adminv1.VerifyStoreResponse) error {
	if s := m.GetProgress(); s != nil {
		p.show(s.GetStep())
		return nil
	}
	p.end()
	if a.wantsJSON() {
		return a.showJSONLine(m)
	}
	var err error
	if d := m.GetDifference(); d != nil {
		where := strings.Join(nonEmpty(d.GetRepository(), d.GetManifest(), d.GetBlob(), d.GetKey()), " ")
		_, err = fmt.Fprintf(a.out, "%-10s  %s: %s\n", d.GetKind(), where, d.GetText())
	}
	if s := m.GetSum(); s != nil {
		_, err = io.WriteString(a.out, render(func(w io.Writer) { writeVerifySummary(w, s) }))
	}
	return err
}

func writeVerifySummary(w io.Writer, s *adminv1.VerifySum) {
	printLine := func(format string, args ...any) { _, _ = fmt.Fprintf(w, format+"\n", args...) }
	for _, line := range words.Findings(s.GetFindings()) {
		printLine("%s: %s", line.Name, line.Text)
	}
	if s.GetMarkedLost() > 0 {
		printLine("%d layers were marked lost: push them again", s.GetMarkedLost())
	}
	printLine("checked %d manifests, %d references, %d blobs, %d keys, at index %d",
		s.GetManifests(), s.GetReferences(), s.GetBlobs(), s.GetKeys(), s.GetIndex())
	printLine("waiting to be deleted: %d keys (%s), and %d orphans (%s)",
		s.GetUnneededKeys(), units.Bytes(s.GetUnneededBytes()), s.GetOrphanKeys(), units.Bytes(s.GetOrphanBytes()))
	printLine("the contents of layers were not read: to verify them, run `pontoon storage scrub --wait`")
	if s.GetDifferences() == 0 {
		printLine("clean: no differences")
	}
}

func nonEmpty(all ...string) (out []string) {
	for _, s := range all {
		if s != "" {
			out = append(out, s)
		}
	}
	return out
}
