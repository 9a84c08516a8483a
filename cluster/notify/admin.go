package notify

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/internal/notice"
	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// Advice reports a lag of at least lagThreshold, and lists up to maxAdvice webhooks individually.
	lagThreshold, maxAdvice = 30 * time.Second, 10
	stateActive             = "active"
	moreProblems            = "more webhooks need attention (%d): see `pontoon webhook list`"
)

func webhookError(kind metav1.Kind, format string, args ...any) error {
	return meta.Refuse(kind, metav1.Noun_NOUN_WEBHOOK, format, args...)
}

func invalidField(name, format string, args ...any) error {
	return webhookError(metav1.Kind_KIND_INVALID, "%w", field.Errorf(name, format, args...))
}

// Test sends a test message, which refers to no image. It fails if the webhook may not send or another test of it is in
// progress.
func (n *Notifier) Test(ctx context.Context, row *metav1.Webhook) (*adminv1.TestWebhookResponse, error) {
	if _, busy := n.testing.LoadOrStore(row.GetName(), true); busy {
		return nil, webhookError(metav1.Kind_KIND_CONFLICT, "webhook %s: another test is in progress: wait until it finishes",
			row.GetName())
	}
	defer n.testing.Delete(row.GetName())
	var h *hook
	var m payload.Message
	err := n.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		if h, err = n.open(v, row); err != nil {
			return webhookError(metav1.Kind_KIND_PRECONDITION, "webhook %s: %v", row.GetName(), err)
		}
		m = n.message(v, h, testNotice())
		return nil
	})
	if err != nil {
		return nil, err
	}
	o := n.send(ctx, h, m)
	if o.accepted {
		n.clearPullProblem(row.GetName())
	}
	return &adminv1.TestWebhookResponse{Accepted: o.accepted, Outcome: o.summary}, nil
}

// Describe returns a webhook's status, based on the progress that the leader last stored.
func (n *Notifier) Describe(v *meta.View, row *metav1.Webhook) *adminv1.Webhook {
	p := row.GetProgress()
	w := &adminv1.Webhook{
		Name:         row.GetName(),
		Repositories: row.GetRepositories(),
		Actions:      row.GetActions(),
		Format:       row.GetFormat(),
		State:        stateActive,
		Maker:        row.GetMaker().GetSubject(),
		Created:      timestamppb.New(time.Unix(0, row.GetCreated().GetWallTime())),
		SetAside:     row.GetSetAside(),
		Options:      describeOptions(row.GetOptions()),
		Reason:       meta.WebhookWarning(row.GetRepositories(), row.GetActions()),
	}
	if h, err := n.resolveTarget(row); err == nil {
		if u, err := url.Parse(h.URL); err == nil {
			w.Receiver = u.Scheme + "://" + u.Host
		}
	}
	_, rightsErr := n.rights(v, row)
	switch {
	case errors.Is(rightsErr, errPaused), errors.Is(rightsErr, errOutdated):
		w.State, w.Reason = "paused", rightsErr.Error()
	case rightsErr != nil:
		w.State, w.Reason = "stopped", rightsErr.Error()
	case p.GetHindrance() != "":
		w.State, w.Reason = "failing", "on the leader: "+p.GetHindrance()
	case p.GetFailure() != "":
		w.State, w.Reason = "failing", p.GetFailure()
		if row.GetSetAside() >= meta.MaxSetAside {
			w.Reason += ", and no more events can be dead-lettered"
		}
	}
	if rightsErr == nil && p.GetWaiting() != 0 {
		w.Lag = durationpb.New(max(time.Since(time.Unix(0, p.GetWaiting())), 0))
	}
	if p.GetDelivered() != 0 {
		w.Delivered = timestamppb.New(time.Unix(0, p.GetDelivered()))
	}
	return w
}

// Advice returns a message for each webhook that needs the operator's attention. Beyond ten, it summarizes the rest.
func (n *Notifier) Advice(v *meta.View) ([]string, error) {
	notices, err := n.Notices(v)
	return notice.Texts(notices), err
}

// Notices returns the messages of Advice with their origins.
func (n *Notifier) Notices(v *meta.View) (out []*adminv1.Notice, err error) {
	if err := v.Webhooks().Possible(); err != nil && len(n.cfg.Endpoints) > 0 {
		return []*adminv1.Notice{notice.Plain("notifications are not sent yet: " + err.Error())}, nil
	}
	rows, err := v.Webhooks().All()
	for _, row := range rows {
		if text := describeProblem(n.Describe(v, row)); text != "" {
			out = append(out, webhookNotice(row.GetName(), text))
		}
	}
	if more := len(out) - maxAdvice; more > 0 {
		out = append(out[:maxAdvice], notice.Plain(fmt.Sprintf(moreProblems, more)))
	}
	return out, err
}

func webhookNotice(name, text string) *adminv1.Notice {
	return notice.New(text, "webhooks", "webhook/"+name)
}

// describeProblem returns why a webhook needs the operator's attention, or "".
func describeProblem(w *adminv1.Webhook) string {
	var parts []string
	if w.GetLag().AsDuration() >= lagThreshold {
		parts = append(parts, fmt.Sprintf("is %v behind", w.GetLag().AsDuration().Round(time.Second)))
	}
	if w.GetSetAside() > 0 {
		parts = append(parts, fmt.Sprintf("has dead-lettered events (%d): see `pontoon webhook show %s`", w.GetSetAside(), w.GetName()))
	}
	if w.GetState() != stateActive {
		parts = append(parts, "is "+w.GetState()+": "+w.GetReason())
	}
	if len(parts) == 0 {
		return ""
	}
	return "webhook " + w.GetName() + " " + strings.Join(parts, "; it ")
}

// Figures holds the statistics that are exported as metrics.
type Figures = struct {
	// Lag is the longest delivery lag. SetAside counts dead-lettered events, and Halted stopped or paused webhooks. All
	// three are zero except on the leader.
	Lag              time.Duration
	SetAside, Halted int
	// Delivered and Failed count this node's requests. Dropped counts the pull events that it did not deliver.
	Delivered, Failed, Dropped uint64
}

// Figures returns the current statistics, from the local state.
func (n *Notifier) Figures() Figures {
	f := Figures{Delivered: n.delivered.Load(), Failed: n.failed.Load(), Dropped: n.dropped.Load()}
	if !n.leading.Load() {
		return f
	}
	_ = n.view(context.Background(), meta.Read{Local: true}, func(v *meta.View) error { // health checks report errors
		rows, err := v.Webhooks().All()
		for _, row := range rows {
			w := n.Describe(v, row)
			f.Lag, f.SetAside = max(f.Lag, w.GetLag().AsDuration()), f.SetAside+int(w.GetSetAside())
			if w.GetState() == "stopped" || w.GetState() == "paused" {
				f.Halted++
			}
		}
		return err
	})
	return f
}
