package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// lagNoted is the lag from which Advice tells, and adviceMost of how many webhooks.
	lagNoted, adviceMost = 30 * time.Second, 10
	stateActive          = "active"
)

func refuse(kind metav1.Kind, format string, args ...any) error {
	return meta.Refuse(kind, metav1.Noun_NOUN_WEBHOOK, format, args...)
}

// Prepare answers the row for a request, with its target sealed, or KIND_INVALID. Apply judges name and pattern.
func (n *Notifier) Prepare(ctx context.Context, req *adminv1.CreateWebhookRequest) (row *metav1.Webhook, err error) {
	row = &metav1.Webhook{Name: req.GetName(), Repositories: req.GetRepositories(), Format: cmp.Or(req.GetFormat(), payload.CloudEvents)}
	if row.Actions, err = actionsOf(row.GetFormat(), req.GetActions()); err != nil {
		return nil, err
	}
	t, err := n.targetOf(ctx, req.GetTarget())
	if err != nil {
		return nil, refuse(metav1.Kind_KIND_INVALID, "receiver: %v", err)
	}
	plain, err := json.Marshal(t)
	if err == nil {
		row.Sealed, err = n.cfg.Keys.Seal(purpose(row), plain)
	}
	return row, err
}

func (n *Notifier) targetOf(ctx context.Context, given *adminv1.WebhookTarget) (target, error) {
	t := target{URL: given.GetUrl(), Secret: given.GetSecret(), Headers: http.Header{}}
	for _, line := range given.GetHeaders() {
		name, value, _ := strings.Cut(line, ":")
		if value = strings.TrimSpace(value); value == "" {
			return t, errHeader
		}
		// net/http would drop these. Host is not honoured, since it would open other sites behind an address that egress allows.
		if own := http.CanonicalHeaderKey(name); slices.Contains([]string{"Host", "Content-Length", "Transfer-Encoding", "Trailer"}, own) {
			return t, fmt.Errorf("the header %s is set automatically: remove it", own)
		}
		t.Headers.Add(name, value)
	}
	u, err := url.Parse(t.URL)
	if err := cmp.Or(CheckTarget(t.URL, t.Headers), err); err != nil {
		return t, err
	}
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	if _, err := n.cfg.Dialer.Addresses(ctx, u.Hostname()); errors.Is(err, egress.ErrForbidden) { // a name may resolve later
		return t, err
	}
	return t, nil
}

// actionsOf lets a noun stand for its changes. Pulls are many, and must be named.
func actionsOf(format string, words []string) (actions []string, err error) {
	if !payload.Tells(format, "tag.push") {
		return nil, refuse(metav1.Kind_KIND_INVALID, "format: got %.80q, expected cloudevents, distribution or harbor", format)
	}
	if len(words) == 0 {
		return []string{"tag.push"}, nil
	}
	known := slices.DeleteFunc(append(meta.ContentActions(), "blob.pull", "manifest.pull"), func(a string) bool { return !payload.Tells(format, a) })
	for _, word := range words {
		before := len(actions)
		for _, a := range known {
			if a == word || strings.HasPrefix(a, word+".") && a != word+".pull" {
				actions = append(actions, a)
			}
		}
		if len(actions) == before {
			return nil, refuse(metav1.Kind_KIND_INVALID, "action: got %.80q, but the format %s supports only %s", word, format, strings.Join(known, ", "))
		}
	}
	slices.Sort(actions)
	return slices.Compact(actions), nil
}

// Test sends a request that names no image. It refuses for a webhook that may not send, or whose last test has not ended.
func (n *Notifier) Test(ctx context.Context, row *metav1.Webhook) (*adminv1.TestWebhookResponse, error) {
	if _, busy := n.testing.LoadOrStore(row.GetName(), true); busy {
		return nil, refuse(metav1.Kind_KIND_CONFLICT, "webhook %s: another test is in progress: wait until it finishes", row.GetName())
	}
	defer n.testing.Delete(row.GetName())
	var h *hook
	var m payload.Message
	err := n.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		if h, err = n.open(v, row); err != nil {
			return refuse(metav1.Kind_KIND_PRECONDITION, "webhook %s: %v", row.GetName(), err)
		}
		m = n.message(v, h, testNotice())
		return nil
	})
	if err != nil {
		return nil, err
	}
	o := n.send(ctx, h, m)
	return &adminv1.TestWebhookResponse{Accepted: o.accepted, Outcome: o.words}, nil
}

// Describe tells how a webhook is, as its leader has reported it.
func (n *Notifier) Describe(v *meta.View, row *metav1.Webhook) *adminv1.Webhook {
	p := row.GetProgress()
	w := &adminv1.Webhook{
		Name: row.GetName(), Repositories: row.GetRepositories(), Actions: row.GetActions(), Format: row.GetFormat(), State: stateActive,
		Maker: row.GetMaker().GetSubject(), Created: timestamppb.New(time.Unix(0, row.GetCreated().GetWallTime())), SetAside: row.GetSetAside(),
	}
	if h, err := n.locate(row); err == nil {
		if u, err := url.Parse(h.URL); err == nil {
			w.Receiver = u.Scheme + "://" + u.Host
		}
	}
	_, halt := n.rights(v, row)
	switch {
	case errors.Is(halt, errPaused):
		w.State, w.Reason = "paused", halt.Error()
	case halt != nil:
		w.State, w.Reason = "stopped", halt.Error()
	case p.GetHindrance() != "":
		w.State, w.Reason = "failing", "on the leader: "+p.GetHindrance()
	case p.GetFailure() != "":
		if w.State, w.Reason = "failing", p.GetFailure(); row.GetSetAside() >= meta.MaxSetAside {
			w.Reason += ", and no more events can be dead-lettered"
		}
	}
	if halt == nil && p.GetWaiting() != 0 {
		w.Lag = durationpb.New(max(time.Since(time.Unix(0, p.GetWaiting())), 0))
	}
	if p.GetDelivered() != 0 {
		w.Delivered = timestamppb.New(time.Unix(0, p.GetDelivered()))
	}
	return w
}

// Advice has a sentence for each of the first webhooks that an operator should look at.
func (n *Notifier) Advice(v *meta.View) (out []string, err error) {
	if err := v.Webhooks().Possible(); err != nil && len(n.cfg.Endpoints) > 0 {
		return []string{"notifications are not sent yet: " + err.Error()}, nil
	}
	rows, err := v.Webhooks().All()
	for _, row := range rows {
		var parts []string
		w := n.Describe(v, row)
		if lag := w.GetLag().AsDuration(); lag >= lagNoted {
			parts = append(parts, fmt.Sprintf("is %v behind", lag.Round(time.Second)))
		}
		if w.GetSetAside() > 0 {
			parts = append(parts, fmt.Sprintf("has dead-lettered events (%d): see `pontoon webhook show %s`", w.GetSetAside(), w.GetName()))
		}
		if w.GetState() != stateActive {
			parts = append(parts, "is "+w.GetState()+": "+w.GetReason())
		}
		if len(parts) > 0 {
			out = append(out, "webhook "+w.GetName()+" "+strings.Join(parts, "; it "))
		}
	}
	if more := len(out) - adviceMost; more > 0 {
		out = append(out[:adviceMost], fmt.Sprintf("more webhooks need attention (%d): see `pontoon webhook list`", more))
	}
	return out, err
}

// Figures are for metrics.
type Figures = struct {
	// Lag is the longest; Halted counts the webhooks that are stopped or paused. These and SetAside are 0 but on the leader.
	Lag              time.Duration
	SetAside, Halted int
	// This node's requests, and the pulls that it did not get through.
	Delivered, Failed, Dropped uint64
}

// Figures reads this node's state.
func (n *Notifier) Figures() Figures {
	f := Figures{Delivered: n.delivered.Load(), Failed: n.failed.Load(), Dropped: n.dropped.Load()}
	if !n.leading.Load() {
		return f
	}
	_ = n.view(context.Background(), meta.Read{Local: true}, func(v *meta.View) error { // the node's checks tell of a state that fails
		rows, err := v.Webhooks().All()
		for _, row := range rows {
			w := n.Describe(v, row)
			if f.Lag, f.SetAside = max(f.Lag, w.GetLag().AsDuration()), f.SetAside+int(w.GetSetAside()); w.GetState() == "stopped" || w.GetState() == "paused" {
				f.Halted++
			}
		}
		return err
	})
	return f
}
