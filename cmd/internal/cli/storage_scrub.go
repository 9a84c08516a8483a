package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type scrubClient = adminv1connect.ScrubServiceClient

var scrubService = newService(adminv1connect.NewScrubServiceClient)

const (
	// scrubPollInterval is how often `storage scrub --wait` requests the status. scrubLogInterval is how often it prints the
	// progress if stderr is not a terminal.
	scrubPollInterval, scrubLogInterval = 500 * time.Millisecond, 10 * time.Second
	// scrubOutageLimit is how long the wait continues while the node or the quorum is unavailable.
	scrubOutageLimit = time.Minute
	// maxListedDamage limits the damaged layers that `storage scrub --wait` lists.
	maxListedDamage = 10_000
)

func newStorageScrub(a *app) *cobra.Command {
	var wait, cancel bool
	cmd := &cobra.Command{
		Use: "scrub", Short: "Read every layer now, verify its digest, and repair it",
		Long: "Start a pass of the scrub on the leader. " +
			"It reads every layer at up to scrub.bandwidth and verifies its digest, while pushes and\n" +
			"pulls continue. A damaged layer is repaired from the replica. " +
			"Without an intact copy it is marked as lost, and the next push of\n" +
			"that layer repairs every image that uses it.\n\n" +
			"The pass continues if you interrupt this command; `pontoon storage status` shows its progress. " +
			"If a requested pass is already\n" +
			"running, the new pass follows it.",
		Example: "  pontoon storage scrub --wait\n  pontoon storage scrub --cancel", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case cancel && wait:
				return usageErrorf(cmd, "--wait cannot be combined with --cancel")
			case cancel:
				res, err := call(cmd.Context(), a, scrubService, scrubClient.CancelScrub, &adminv1.CancelScrubRequest{})
				if err != nil {
					return err
				}
				return a.showf(res, "canceled the requested scrub")
			}
			res, err := call(cmd.Context(), a, scrubService, scrubClient.StartScrub, &adminv1.StartScrubRequest{})
			if err != nil {
				return err
			}
			if !wait {
				return a.showf(res, "requested a scrub: see `pontoon storage status`")
			}
			status, err := a.waitForScrub(cmd.Context(), res.GetIndex())
			if err != nil {
				return err
			}
			return a.showScrubResult(cmd.Context(), status)
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false,
		"wait for the pass to finish; exit with code 1 if damaged layers remain or a store is unavailable")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "end the requested pass instead of starting one")
	return cmd
}

func (a *app) scrubStatus(ctx context.Context, after string) (*adminv1.ScrubStatus, error) {
	res, err := call(ctx, a, scrubService, scrubClient.GetScrub, &adminv1.GetScrubRequest{After: after})
	return res.GetScrub(), err
}

// waitForScrub shows the progress until a pass that started at the given index or later has finished.
func (a *app) waitForScrub(ctx context.Context, index uint64) (*adminv1.ScrubStatus, error) {
	p := a.startProgress()
	defer p.end()
	for responded, logged := time.Now(), time.Now(); ; {
		s, err := a.scrubStatus(ctx, "")
		switch {
		case connect.CodeOf(err) == connect.CodeUnavailable && time.Since(responded) < scrubOutageLimit:
			// An election must not end the wait.
		case err != nil:
			return nil, err
		case s.GetLast().GetIndex() >= index:
			return s, nil
		case !s.GetRunning().GetRequested():
			return nil, errors.New("the scrub was canceled")
		case s.GetProblem() != "":
			return nil, fmt.Errorf("the scrub is paused, and continues when this is fixed: %s", s.GetProblem())
		default:
			responded = time.Now()
			text := "scrubbing: " + describeScrubProgress(s.GetRunning())
			if s.GetRunning().GetIndex() < index {
				text = "waiting for an earlier pass: " + describeScrubProgress(s.GetRunning())
			}
			p.show(text)
			if p.draw == nil && !a.wantsJSON() && time.Since(logged) >= scrubLogInterval {
				logged = time.Now()
				verb.Say(a.err, "%s", text)
			}
		}
		if !pace.Sleep(ctx, scrubPollInterval) {
			return nil, context.Cause(ctx)
		}
	}
}

// showScrubResult prints the last pass and all damaged layers. It returns an error if there are any.
func (a *app) showScrubResult(ctx context.Context, s *adminv1.ScrubStatus) error {
	for s.GetMoreDamaged() && len(s.GetDamaged()) < maxListedDamage {
		next, err := a.scrubStatus(ctx, s.GetDamaged()[len(s.GetDamaged())-1].GetDigest())
		if err != nil {
			return err
		}
		s.Damaged, s.MoreDamaged = append(s.Damaged, next.GetDamaged()...), next.GetMoreDamaged()
	}
	skipped := a.checkRegionsScrubbed(ctx)
	err := a.show(s, func(w io.Writer) {
		writeDamagedLayers(w, s)
		verb.Say(w, "checked %s", describeScrubTotals(s.GetLast()))
		if s.GetDamagedLayers() == 0 && skipped == nil {
			verb.Say(w, "%s", a.describeScrubbedCopies(ctx, s.GetLast()))
		}
	})
	if err != nil || s.GetDamagedLayers() == 0 {
		return errors.Join(err, skipped)
	}
	err = fmt.Errorf("damage remains in %s: push an image that contains a damaged layer again, to any repository",
		verb.Count(s.GetDamagedLayers(), "layer"))
	return errors.Join(&exitError{exitFailure, err}, skipped)
}

// describeScrubbedCopies returns the result of a pass that has found an intact copy of every layer.
func (a *app) describeScrubbedCopies(ctx context.Context, pass *adminv1.ScrubPass) string {
	if pass.GetRecopied() > 0 {
		return "every layer has an intact copy, and the bad copies are queued for replacement: see `pontoon storage status`"
	}
	if res, err := a.storageStatus(ctx); err != nil || len(res.GetReplica().GetProblems()) > 0 {
		return "every layer has an intact copy, but the replica may not have been checked: see `pontoon storage status`"
	}
	return "no damage remains"
}

// checkRegionsScrubbed returns an error if a region's store is unavailable, because a pass skips it.
func (a *app) checkRegionsScrubbed(ctx context.Context) error {
	res, _ := call(ctx, a, regionService, regionClient.ListRegions, &adminv1.ListRegionsRequest{}) // An older release lacks the call.
	for _, s := range res.GetStores() {
		if s.GetProblem() != "" {
			return fmt.Errorf("the copies in region %s were not checked: %s", s.GetRegion(), s.GetProblem())
		}
	}
	return nil
}

// writeScrubStatus prints the scrub's lines of `storage status`.
func (a *app) writeScrubStatus(w io.Writer, s *adminv1.ScrubStatus) {
	schedule := "off: to verify all layers regularly, set scrub.enabled to true"
	if interval := s.GetInterval(); interval != nil {
		schedule = "one pass every " + formatAge(interval.AsDuration())
	}
	verb.Say(w, "scrub      %s", schedule)
	if at := s.GetOldestCheck(); at != nil {
		verb.Say(w, "verified   oldest check %s ago (%s)", formatAge(time.Since(at.AsTime())), a.formatTime(at))
	} else {
		verb.Say(w, "verified   never completely: run `pontoon storage scrub --wait`")
	}
	if pass := s.GetRunning(); pass.GetRequested() {
		verb.Say(w, "this pass  requested, %s", describeScrubProgress(pass))
	} else if pass != nil {
		verb.Say(w, "this pass  scheduled, %s", describeScrubProgress(pass))
	}
	if pass := s.GetLast(); pass != nil {
		verb.Say(w, "last pass  ended %s, %s", a.formatTime(pass.GetEnded()), describeScrubTotals(pass))
	}
	if s.GetProblem() != "" {
		verb.Say(w, "paused     %s", s.GetProblem())
	}
	writeDamagedLayers(w, s)
}

// formatAge returns a duration in days and hours, or to the second if it is shorter than two days.
func formatAge(d time.Duration) string {
	const day = 24 * time.Hour
	if d < 2*day {
		return max(0, d).Round(time.Second).String()
	}
	return strings.TrimSuffix(fmt.Sprintf("%dd %dh", d/day, d%day/time.Hour), " 0h")
}

func describeScrubProgress(pass *adminv1.ScrubPass) string {
	return fmt.Sprintf("%d%%, %s", pass.GetPercent(), describeScrubTotals(pass))
}

func describeScrubTotals(pass *adminv1.ScrubPass) string {
	text := fmt.Sprintf("%s (%s)", verb.Count(pass.GetLayers(), "layer"), units.Bytes(pass.GetBytes()))
	if n := pass.GetRepaired(); n > 0 {
		text += fmt.Sprintf(", %d repaired", n)
	}
	if n := pass.GetRecopied(); n > 0 {
		text += fmt.Sprintf(", %d queued for a new copy in the replica or a region", n)
	}
	return text
}

func writeDamagedLayers(w io.Writer, s *adminv1.ScrubStatus) {
	for _, l := range s.GetDamaged() {
		if l.GetError() != "" {
			verb.Say(w, "damaged    %s: %s", l.GetDigest(), l.GetError())
		} else {
			verb.Say(w, "damaged    %s is %s, and is marked as lost", l.GetDigest(), l.GetFault())
		}
		images := strings.Join(l.GetImages(), ", ")
		if l.GetMoreImages() {
			images += " and more"
		} else if images == "" {
			images = "no image outside the trash"
		}
		verb.Say(w, "  affects  %s", images)
	}
	if s.GetMoreDamaged() {
		verb.Say(w, "damaged    more layers, at least %d in all", s.GetDamagedLayers())
	}
}
