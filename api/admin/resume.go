package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Sides compares mirrors with their remote registries. It changes nothing.
type Sides interface {
	// Newer returns a sentence for each paused mirror that says which side is newer. It takes at most 20 seconds.
	Newer(context.Context) ([]string, error)
}

// ResumePlanner is implemented by the Members of a node that can detect an outdated state.
type ResumePlanner interface {
	// PlanResume returns the command that discards the cluster's other histories and describes what that loses, or nil if it has none.
	// loss is empty if the command only ends a pause.
	PlanResume(context.Context) (_ *metav1.ResumeWebhooks, loss string, err error)
}

// resumeService implements ResumeService.
type resumeService struct {
	ledger  meta.Ledger
	sides   Sides
	members Members
}

func (r resumeService) GetPause(ctx context.Context, _ *adminv1.GetPauseRequest) (*adminv1.GetPauseResponse, error) {
	out := &adminv1.GetPauseResponse{}
	err := viewAsCaller(ctx, r.ledger, policy.Everything, func(v callerView) (err error) {
		out.Paused, err = v.Paused()
		if !out.GetPaused() {
			return err
		}
		system, err := v.System()
		if err != nil {
			return err
		}
		if !system.GetRecovered().GetPaused() {
			out.RestoredFrom, out.Moment = system.GetRestored().GetClusterId(), timestampOf(system.GetRestored().GetWallTime())
		}
		out.Outdated, _ = v.Outdated()
		out.Waiting, err = describePausedJobs(v.View)
		return err
	})
	if err == nil {
		_, out.Loss, err = r.planResume(ctx)
	}
	if err != nil || !out.GetPaused() || r.sides == nil {
		return out, err
	}
	mirrors, err := r.sides.Newer(ctx)
	out.Waiting = append(mirrors, out.GetWaiting()...)
	return out, err
}

// describePausedJobs returns a sentence for each kind of paused job, except mirrors.
func describePausedJobs(v *meta.View) (out []string, err error) {
	hooks, err := v.Webhooks().All()
	var names []string
	for _, w := range hooks {
		if v.Webhooks().Paused(w) {
			names = append(names, w.GetName())
		}
	}
	if len(names) > maxNamesInMessage {
		names = slices.Replace(names, maxNamesInMessage, len(names), fmt.Sprintf("and %d more", len(names)-maxNamesInMessage))
	}
	if len(names) > 0 {
		out = append(out,
			"webhooks "+strings.Join(names, ", ")+": they send the events that were pending at the restored time, and all later events")
	}
	schedules, readErr := v.Schedules()
	if len(schedules) > 0 {
		when := "the schedules of projects"
		if first := schedules[0]; first.Project() == "" && len(schedules) == 1 {
			when = "the schedule " + first.State.GetSchedule()
		} else if first.Project() == "" {
			when = "the schedule " + first.State.GetSchedule() + " and " + when
		}
		out = append(out,
			"retention, on "+when+": pins and pulls after the restored time are lost, so check `pontoon retention plan` first")
	}
	scanners, listErr := v.Scanners()
	for _, s := range scanners {
		out = append(out, "scans by "+s.GetName()+": it scans the images pushed since then, and rescans the images in use")
	}
	if len(scanners) > 0 {
		out = append(out, "the Jira job, if jira.url is set: it opens issues and adds comments based on the restored scan results")
	}
	out = append(out, "preheat rules, if there are any: they preheat recent pushes")
	return append(out, "pull-through caches, if there are any: they evict images again"), cmp.Or(err, readErr, listErr)
}

func (r resumeService) planResume(ctx context.Context) (_ *metav1.ResumeWebhooks, loss string, err error) {
	planner, ok := r.members.(ResumePlanner)
	if !ok {
		return nil, "", nil
	}
	return planner.PlanResume(ctx)
}

func (r resumeService) ResumeCluster(ctx context.Context, req *adminv1.ResumeClusterRequest) (*adminv1.ResumeClusterResponse, error) {
	var cause, loss string
	err := viewAsCaller(ctx, r.ledger, policy.Everything, func(v callerView) error {
		cause, _ = v.Outdated()
		return nil
	})
	var resume *metav1.ResumeWebhooks
	if err == nil && (cause != "" || req.GetDiscardNewer()) {
		resume, loss, err = r.planResume(ctx)
	}
	if err != nil {
		return nil, err
	}
	losesNothing := resume != nil && loss == ""
	if cause != "" && !req.GetDiscardNewer() && !losesNothing {
		return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_CLUSTER,
			"the cluster is outdated, and resuming it loses %s. `pontoon status` says how to avoid that. "+
				"To accept the loss, run `pontoon cluster resume --discard-newer`", loss)
	}
	resume = cmp.Or(resume, &metav1.ResumeWebhooks{})
	result, err := propose(ctx, r.ledger, &metav1.Command{Kind: &metav1.Command_ResumeWebhooks{ResumeWebhooks: resume}})
	return &adminv1.ResumeClusterResponse{Resumed: result.GetCount().GetRows() > 0}, err
}

// pauseAdvice returns a warning if the cluster is paused after a restore. It ignores read errors, which the caller's next
// read reports.
func pauseAdvice(v *meta.View) []string {
	outdated, _ := v.Outdated() // The job "pause" reports this and a recovery, with other advice.
	system, _ := v.System()
	if paused, _ := v.Paused(); paused && outdated == "" && system.GetRestored().GetPaused() {
		return []string{
			"the cluster was restored, and replication, webhooks, scans, retention and eviction are paused: " +
				"unless this is a drill, run `pontoon cluster resume`",
		}
	}
	return nil
}
