package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// gcRunOptions holds the flags of `gc run`.
type gcRunOptions struct {
	deleteFlags
	wait            bool
	expireBefore    string
	deleteLeftovers bool
}

const leftoverWarning = "If another copy of this cluster, such as a clone or a newer disk snapshot, has used the same storage, the\n" +
	"layers that were pushed only to that copy are LOST PERMANENTLY. `pontoon gc run --dry-run` lists the leftovers."

func newGCRun(a *app) *cobra.Command {
	var opts gcRunOptions
	cmd := &cobra.Command{
		Use: "run", Short: "Start a garbage collection cycle now",
		Long: "Start a garbage collection cycle on the leader. Pushes and pulls continue while it runs. A cycle marks unreferenced\n" +
			"layers for deletion. It deletes marked layers from the store after gc.delay, if no backup needs them.\n\n" +
			"--dry-run lists what a cycle would collect now, with the reason for each object.\n\n" +
			"--expire-backups-before frees space sooner. It expires older backups, so that layers that only those backups need\n" +
			"can be deleted. The command lists the affected backups and asks for confirmation. Backups on hold are kept, and\n" +
			"gc.delay still applies.\n\n" +
			"--delete-leftovers also deletes unknown objects that this cluster cannot prove to be its own, for example after a\n" +
			"crash. It covers all stores, but no object that is written later. The command asks for confirmation.\n" + leftoverWarning,
		Example: "  pontoon gc run --dry-run\n  pontoon gc run --wait\n" +
			"  pontoon gc run --expire-backups-before 72h --wait           # 72 hours ago; also now, 2026-11-20, RFC 3339",
		Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return a.runGC(cmd, opts) },
	}
	cmd.Flags().BoolVar(&opts.wait, "wait", false, "wait for the cycle to finish; exit with code 1 if it was incomplete")
	cmd.Flags().StringVar(&opts.expireBefore, "expire-backups-before", "",
		"expire backups older than this `TIME` (local unless it has a time zone) or age")
	flagAlias(cmd, "give-up-restore-before", "expire-backups-before")
	cmd.Flags().BoolVar(&opts.deleteLeftovers, "delete-leftovers", false, "also delete the existing leftovers")
	cmd.Flags().BoolVarP(&opts.yes, "yes", "y", false, "expire backups and delete leftovers without asking for confirmation")
	cmd.Flags().BoolVar(&opts.dryRun, "dry-run", false, "list what would be collected, without changing anything")
	return cmd
}

func (a *app) runGC(cmd *cobra.Command, opts gcRunOptions) error {
	if opts.wait && opts.dryRun {
		return usageErrorf(cmd, "--wait cannot be combined with --dry-run")
	}
	if opts.deleteLeftovers && opts.dryRun {
		return usageErrorf(cmd, "--delete-leftovers cannot be combined with --dry-run, which alone lists the leftovers")
	}
	var before time.Time
	if cmd.Flags().Changed("expire-backups-before") {
		var err error
		if before, err = parsePastTime(opts.expireBefore, time.Now()); err != nil {
			return usageErrorf(cmd, "--expire-backups-before: %s", err)
		}
		warnIfMinutes(a.err, "expire-backups-before", opts.expireBefore)
	}
	if opts.deleteLeftovers {
		if err := a.confirmDelete(cmd, opts.deleteFlags, "This deletes the leftovers in all stores.\n"+leftoverWarning+"\n"); err != nil {
			return err
		}
	}
	if !before.IsZero() {
		if err := a.expireBackups(cmd, opts, before); err != nil {
			return err
		}
	}
	if opts.dryRun {
		return a.showGCPlan(cmd.Context())
	}
	err := a.runGCCycle(cmd.Context(), opts.wait, opts.deleteLeftovers)
	if opts.wait && exitCode(err) == exitConflict { // A cycle that an outdated cluster rejects is incomplete too.
		return &exitError{exitFailure, err}
	}
	return err
}

// parsePastTime parses a time or an age, and rejects a time in the future.
func parsePastTime(s string, now time.Time) (time.Time, error) {
	at, ok := verb.ParseTimeOrAge(s, now, now.Location())
	if !ok {
		return time.Time{}, fmt.Errorf("got %q, expected now, a duration ago such as 72h, "+
			"a day such as 2026-11-20, or a time such as 2026-11-20T15:04:05Z", s)
	}
	if at.After(now) {
		return time.Time{}, fmt.Errorf("got %s, expected a time in the past", s)
	}
	return at, nil
}

// expireBackups previews which backups would expire, asks for confirmation, and expires them.
func (a *app) expireBackups(cmd *cobra.Command, opts gcRunOptions, before time.Time) error {
	req := &adminv1.GiveUpRestoreRequest{Before: timestamppb.New(before), DryRun: true}
	res, err := call(cmd.Context(), a, collectionService, collectionClient.GiveUpRestore, req)
	if err != nil {
		return err
	}
	preview := render(func(w io.Writer) { a.writeExpiredBackups(w, res, "would expire") })
	if !opts.dryRun && len(res.GetGivenUp()) > 0 {
		if err := a.confirmDelete(cmd, opts.deleteFlags, preview); err != nil {
			return err
		}
		req.DryRun = false
		if res, err = call(cmd.Context(), a, collectionService, collectionClient.GiveUpRestore, req); err != nil {
			return err
		}
		preview = render(func(w io.Writer) { a.writeExpiredBackups(w, res, "expired") })
	}
	if a.wantsJSON() {
		return a.showJSONLine(res)
	}
	_, err = io.WriteString(a.out, preview)
	return err
}

func (a *app) writeExpiredBackups(w io.Writer, res *adminv1.GiveUpRestoreResponse, action string) {
	printLine := func(format string, args ...any) { _, _ = fmt.Fprintf(w, format+"\n", args...) }
	for _, b := range res.GetGivenUp() {
		printLine("%s: %s", action, words.Restorable(b, a.formatTime))
	}
	for _, b := range res.GetHeld() {
		printLine("on hold, so it is kept with its layers: %s (to delete it, use pontoon backup delete)",
			words.Restorable(b, a.formatTime))
	}
	switch o := res.GetOldest(); {
	case len(res.GetGivenUp()) == 0:
		printLine("no backup expires")
		return
	case o == nil:
		printLine("NO BACKUP WILL REMAIN: no earlier state can be restored, and deleted data is lost permanently")
	case !o.GetComplete():
		printLine("NO COMPLETE BACKUP WILL REMAIN: the only other backup was started at %s and may never complete",
			a.formatTime(o.GetTime()))
	default:
		printLine("states before %s (index %d) can no longer be restored afterwards", a.formatTime(o.GetTime()), o.GetIndex())
	}
	printLine("gc.delay still applies: an object is deleted only when that time has passed since it was marked for deletion")
}

// showGCPlan lists what a cycle would collect.
func (a *app) showGCPlan(ctx context.Context) error {
	req := &adminv1.PlanCycleRequest{}
	untimed := collectionService.withTimeout(noTimeout)
	err := stream(ctx, a, untimed, collectionClient.PlanCycle, req, func(m *adminv1.PlanCycleResponse) error {
		if a.wantsJSON() {
			return a.showJSONLine(m)
		}
		return writeGCPlan(a.out, m)
	})
	if err != nil {
		return err
	}
	a.showRetainedSpace(ctx)
	return nil
}

func writeGCPlan(w io.Writer, m *adminv1.PlanCycleResponse) error {
	if i := m.GetItem(); i != nil {
		object := i.GetDigest()
		if i.GetRepository() != "" {
			object = i.GetRepository() + "@" + object
		}
		object = cmp.Or(object, i.GetKey())
		if i.GetMultipart() != "" {
			object += " upload " + i.GetMultipart()
		}
		_, err := fmt.Fprintf(w, "%-15s %10s  %s: %s\n", plainGCAction(i.GetAction()), units.Bytes(i.GetBytes()), object, i.GetReason())
		return err
	}
	totals := m.GetSum().GetTotals()
	for _, action := range []string{"delete-manifest", "condemn-blob", "delete-key", "delete-orphan", "abort-multipart", "keep-key"} {
		if t := totals[action]; t != nil {
			_, err := fmt.Fprintf(w, "sum of %-15s %d, %s\n", plainGCAction(action), t.GetCount(), units.Bytes(t.GetBytes()))
			if err != nil {
				return err
			}
		}
	}
	if t := totals[string(gc.KeepLeftover)]; t != nil {
		_, err := fmt.Fprintf(w, "sum of %-15s %d, %s: %s\n", gc.KeepLeftover, t.GetCount(), units.Bytes(t.GetBytes()), gc.LeftoverAdvice)
		if err != nil {
			return err
		}
	}
	if len(totals) == 0 {
		_, err := fmt.Fprintln(w, "nothing to collect")
		return err
	}
	if p := m.GetSum().GetProblem(); p != "" {
		_, err := fmt.Fprintf(w, "NOTHING WILL BE DELETED from the store: %s\n", p)
		return err
	}
	return nil
}

// runGCCycle requests a cycle. If wait is set, it waits until the cycle ends.
func (a *app) runGCCycle(ctx context.Context, wait, deleteLeftovers bool) error {
	s, err := a.gcStatus(ctx, false)
	if err != nil {
		return err
	}
	if !s.GetEnabled() {
		_, _ = fmt.Fprintln(a.err, "gc.enabled is false on this node: if it is also false on the leader, no cycle will start")
	}
	req := &adminv1.RunCycleRequest{Wait: wait, DeleteLeftovers: deleteLeftovers}
	var last *adminv1.RunCycleResponse
	p := a.startProgress()
	err = stream(ctx, a, collectionService.withTimeout(noTimeout), collectionClient.RunCycle, req, func(m *adminv1.RunCycleResponse) error {
		last = m
		p.show(cycleProgress(m))
		return nil
	})
	p.end()
	if err != nil {
		return err
	}
	if err := a.show(last, func(w io.Writer) { writeCycleResult(w, last, wait) }); err != nil {
		return err
	}
	if wait {
		a.showRetainedSpace(ctx)
	}
	if wait && last.GetCycle().GetOutcome() != metav1.CycleOutcome_CYCLE_OUTCOME_DONE {
		reason := cmp.Or(last.GetCycle().GetTrouble(), words.Outcome(last.GetCycle().GetOutcome()))
		return &exitError{exitFailure, fmt.Errorf("cycle %d is incomplete: %s", last.GetCycle().GetId(), reason)}
	}
	return nil
}

func cycleProgress(m *adminv1.RunCycleResponse) string {
	c := m.GetCycle()
	switch {
	case c == nil && m.GetLinking() != nil:
		return words.Linking(m.GetLinking())
	case c == nil:
		return "waiting for the leader to start the cycle"
	}
	return fmt.Sprintf("cycle %d: %s, %s", c.GetId(), words.Phase(c.GetPhase()), words.Count(c.GetCount()))
}

func writeCycleResult(w io.Writer, m *adminv1.RunCycleResponse, wait bool) {
	if !wait {
		_, _ = fmt.Fprintln(w, "requested a cycle: see `pontoon gc status`")
		return
	}
	c := m.GetCycle()
	_, _ = fmt.Fprintf(w, "cycle %d %s: %s\n", c.GetId(), words.Outcome(c.GetOutcome()), words.Count(c.GetCount()))
	if c.GetTrouble() != "" {
		_, _ = fmt.Fprintf(w, "problem: %s\n", c.GetTrouble())
	}
	if slices.Max([]int64{c.GetKept().GetKeys(), c.GetKept().GetBytes()}) > 0 {
		_, _ = fmt.Fprintf(w, "waiting: %s\n", words.Kept(c.GetKept()))
	}
}

// plainGCAction returns an action of a dry run for text output.
func plainGCAction(action string) string {
	if action == "condemn-blob" {
		return "mark-unused"
	}
	return action
}
