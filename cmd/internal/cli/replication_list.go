package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func newReplicationShow(a *app) *cobra.Command {
	return replaces("mirror status NAME", &cobra.Command{
		Use: "show NAME", Short: "Show a replication rule with its settings, progress and failures",
		Example: "  pontoon replication show team/dr -o json", Args: nameArg, RunE: newReplicationList(a).RunE,
	})
}

// newReplicationList returns `replication list`. For compatibility it also accepts a name, like `replication show`.
func newReplicationList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"status"}, Short: "List replication rules with their state and lag",
		Example: "  pontoon replication list",
		Args:    func(cmd *cobra.Command, args []string) error { return exactArgs(min(len(args), 1))(cmd, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ListMirrorsRequest{Name: cmp.Or(args...), Project: projectFlag(cmd)}
			res, err := call(cmd.Context(), a, mirrorService, mirrorClient.ListMirrors, req)
			if err != nil {
				return err
			}
			res.Mirrors = inProject(req.GetProject(), res.GetMirrors())
			return a.show(res, func(w io.Writer) {
				a.writeMirrors(w, res)
				if cmp.Or(args...) != "" {
					a.writeMirrorDetails(w, res.GetMirrors()[0])
				}
			})
		},
	}
}

func formatAtLeast[N int32 | int64](n N, more bool) string {
	if more {
		return fmt.Sprint(n, "+")
	}
	return fmt.Sprint(n)
}

func (a *app) writeMirrors(w io.Writer, list *adminv1.ListMirrorsResponse) {
	var rows, failures [][]string
	var warnings []string
	for _, m := range list.GetMirrors() {
		r, events, run := m.GetRule(), "-", a.formatTime(m.GetLastRun().GetEnded())
		source, target := objectfile.MirrorRoute(r)
		if r.GetEvents() {
			events = formatAtLeast(m.GetEventsBehind(), m.GetMoreBehind())
		}
		if m.GetRunning() != nil {
			run = "running"
		}
		rows = append(rows, []string{
			m.GetName(),
			source,
			target,
			formatDeletes(r),
			m.GetState(),
			events,
			m.GetLag().AsDuration().Round(time.Second).String(),
			formatAtLeast(m.GetFailed(), m.GetMoreFailed()),
			run,
		})
		if m.GetReason() != "" {
			warnings = append(warnings, m.GetName()+": "+m.GetReason())
		}
		if last := cmp.Or(m.GetRunning(), m.GetLastRun()); last.GetReason() == "trimmed" {
			warnings = append(warnings, m.GetName()+": events were trimmed before the rule processed them, "+
				"so its run of "+a.formatTime(last.GetBegun())+
				" compares all tags. Deletions among those events are not replicated")
		}
		for _, f := range m.GetFailures() {
			subject := cmp.Or(f.GetReference(), "(tag list)")
			if f.GetDeletion() {
				subject += " (deletion)"
			}
			failures = append(failures, []string{
				f.GetRepository(),
				subject,
				a.formatTime(f.GetSince()),
				a.formatTime(f.GetNextTry()),
				f.GetReason(),
			})
		}
	}
	a.writeTable(w, "NAME\tSOURCE\tTARGET\tDELETES\tSTATE\tEVENTS BEHIND\tLAG\tFAILED\tLAST RUN", rows)
	verb.Warn(w, warnings)
	if len(failures) > 0 {
		verb.Say(w, "")
		a.writeTable(w, "FAILED\tTAG\tSINCE\tNEXT TRY\tWHY", failures)
	}
}

func formatDeletes(r *metav1.MirrorRule) string {
	if r.GetDeletes() {
		return "YES"
	}
	return "no"
}

func (a *app) writeMirrorDetails(w io.Writer, m *adminv1.Mirror) {
	r := m.GetRule()
	line := func(shown bool, name, format string, args ...any) {
		if shown {
			verb.Say(w, "%-11s%s", name, fmt.Sprintf(format, args...))
		}
	}
	verb.Say(w, "")
	maker, updated := cmp.Or(m.GetMaker(), "an operator"), m.GetUpdated() != nil
	line(!updated, "made", "%s by %s", a.formatTime(m.GetCreated()), maker)
	line(updated, "made", "%s, updated %s by %s", a.formatTime(m.GetCreated()), a.formatTime(m.GetUpdated()), maker)
	line(true, "tags", "%s", cmp.Or(strings.Join(r.GetTags(), ", "), "all"))
	line(len(r.GetExceptTags()) > 0, "except", "%s", verb.Cell(r.GetExceptTags()...))
	if i := int(r.GetOverwrite()); i < len(objectfile.OverwriteModes) {
		line(true, "overwrite", "%s", objectfile.OverwriteModes[i])
	}
	line(r.GetSchedule() != "", "schedule", "%s, next at %s", r.GetSchedule(), a.formatTime(m.GetNextRun()))
	line(r.GetBytesPerSecond() > 0, "bandwidth", "%s per second", units.Bytes(r.GetBytesPerSecond()))
	line(r.GetRequestsPerSecond() > 0, "requests", "%v per second", r.GetRequestsPerSecond())
	line(m.GetChanged() != nil, "changed", "%s", a.formatTime(m.GetChanged()))
	line(true, "in all", "%s", formatMirrorCount(m.GetCount()))
	run := func(name string, r *adminv1.MirrorRun) {
		line(r != nil, name, "started %s (%s): %s", a.formatTime(r.GetBegun()), r.GetReason(), formatMirrorCount(r.GetCount()))
	}
	run("running", m.GetRunning())
	run("last run", m.GetLastRun())
}

func formatMirrorCount(c *metav1.MirrorCount) string {
	return fmt.Sprintf("%d copied (%s), %d the same, %d not overwritten, %d deleted, %d failed",
		c.GetCopied(), units.Bytes(c.GetBytes()), c.GetSame(), c.GetKept(), c.GetDeleted(), c.GetFailed())
}
