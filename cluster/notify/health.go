package notify

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/notice"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// A failing change is a problem after failureTime. A pull event is not retried, so its failure is a problem until the receiver accepts
// another or a test, and for at most pullProblemTime.
const failureTime, pullProblemTime = 5 * time.Second, 5 * time.Minute

// checkWebhooks returns an error for each webhook that Advice lists, unless it is paused or has only just failed.
func (n *Notifier) checkWebhooks(ctx context.Context) error {
	return n.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		rows, err := v.Webhooks().All()
		var problems []error
		for _, row := range rows {
			justFailed := time.Since(time.Unix(0, row.GetProgress().GetFailing())) < failureTime
			w := n.Describe(v, row)
			lasting := !justFailed || w.GetSetAside() > 0 || w.GetLag().AsDuration() >= lagThreshold
			if text := describeProblem(w); text != "" && lasting && !v.Webhooks().Paused(row) {
				advice := fmt.Sprintf("check the receiver, and see the recent deliveries with `pontoon webhook show %s`", row.GetName())
				problems = append(problems, health.Advise(notice.Problems(webhookNotice(row.GetName(), text)), advice))
			}
		}
		return errors.Join(err, joinProblems(problems))
	})
}

func joinProblems(problems []error) error {
	if more := len(problems) - maxAdvice; more > 0 {
		problems = append(problems[:maxAdvice], fmt.Errorf(moreProblems, more))
	}
	return errors.Join(problems...)
}

// pullProblem describes the last pull event of a webhook that failed or was late.
type pullProblem struct {
	text string
	at   time.Time
}

// checkPulls returns an error for each webhook that does not receive this node's pull events in time.
func (n *Notifier) checkPulls(context.Context) error {
	var problems []error
	for _, l := range n.subscribers.Load().all {
		if p := l.problem.Load(); p != nil && time.Since(p.at) < pullProblemTime {
			advice := fmt.Sprintf("check the receiver, and run `pontoon webhook test %s` on this node", l.row.GetName())
			problems = append(problems, health.Advise(fmt.Errorf("webhook %s %s", l.row.GetName(), p.text), advice))
		}
	}
	return joinProblems(problems)
}

// clearPullProblem must be called when a webhook's receiver has accepted a test.
func (n *Notifier) clearPullProblem(name string) {
	for _, l := range n.subscribers.Load().all {
		if l.row.GetName() == name {
			l.problem.Store(nil)
		}
	}
}
