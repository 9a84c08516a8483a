package model

import (
	"strings"
	"time"
)

// The promises of admin/webhooks.md for events.
const (
	Delivered    Invariant = "a running webhook gets every push that it covers, and no event that it does not cover"
	DeadLettered Invariant = "an event that the receiver rejects is dead-lettered until it is resent"
)

// deliveryTime is the time within which a running webhook sends an event.
const deliveryTime = 15 * time.Second

// WebhookActions lists the further actions of a webhook with all actions.
var WebhookActions = []string{
	"blob.mount", "finding.new", "manifest.delete", "manifest.pull", "repository.create", "repository.delete", "repository.rename",
	"repository.restore", "tag.delete",
}

// Delivery returns the value of list-deliveries for an event. Only that of a push has the tag and the image.
func Delivery(hook, action, repo, tag, image string) string {
	if action == "tag.push" {
		repo += ":" + Reference(tag, image)
	}
	return strings.Join([]string{hook, action, repo}, " ")
}

func (h *Webhook) covers(repo, tag string) bool {
	return match(h.Repos, repo) && (h.Tags == "" || match(h.Tags, tag))
}

// queuePush requires the event of a write. A restore need not count as a push.
func queuePush(s *Site, w Write) {
	if w.Tag == "" || w.Via == "trash" {
		return
	}
	for name, h := range s.Webhooks {
		if !h.covers(w.Repo, w.Tag) {
			continue
		}
		s.touch("webhooks", w.Repo, w.Image)
		value := Delivery(name, "tag.push", w.Repo, w.Tag, w.Image)
		if h.Pending[value] == 0 {
			h.Pending[value] = s.world.Now + deliveryTime
		}
	}
}

// postponeDeliveries keeps the events of a stopped or paused webhook, which resumes where it stopped.
func postponeDeliveries(s *Site) {
	for name, h := range s.Webhooks {
		if s.sends(name) {
			continue
		}
		s.world.Disrupted["webhooks"] = true
		for value := range h.Pending {
			h.Pending[value] = s.world.Now + deliveryTime
		}
	}
}

// coveredEvents returns every value of list-deliveries that the settings of a webhook select.
func (s *Site) coveredEvents(name string) (values []string) {
	h := s.Webhooks[name]
	for _, repo := range filter(Repos, func(repo string) bool { return match(h.Repos, repo) }) {
		for _, tag := range filter(Tags, func(tag string) bool { return h.covers(repo, tag) }) {
			for image := range Images {
				values = append(values, Delivery(name, "tag.push", repo, tag, image))
			}
		}
		for _, action := range WebhookActions {
			pullsAlias := action == "manifest.pull" && s.Aliases[repo] != "" // the event has the new name
			if h.AllActions && !pullsAlias {
				values = append(values, Delivery(name, action, repo, "", ""))
			}
		}
	}
	return values
}

// listDeliveries lists the events that the receiver has accepted since the last list. They may be from before the last step.
func listDeliveries(s *Site, p *Prediction, _ Op) {
	p.Expect(Delivered)
	var covered []string
	for _, name := range filter(keys(s.Webhooks), s.sends) {
		covered = append(covered, s.coveredEvents(name)...)
		pending := s.Webhooks[name].Pending
		p.Expect(Delivered, filter(keys(pending), func(value string) bool { return s.passed(pending[value]) })...)
	}
	p.Allow(covered...)
	p.Allow(s.covered...)
	p.Commit = func(r Result) {
		s.covered = covered
		for _, h := range s.Webhooks {
			for _, value := range r.Values {
				delete(h.Pending, value)
			}
		}
	}
}

func asPush(op Op) Op {
	return Op{Kind: "push", User: op.User, Repo: op.Repo, Tag: op.Tag, Image: op.Image}
}

func canResendPush(s *Site, op Op) bool {
	if !s.sends(op.Name) || !s.Webhooks[op.Name].covers(op.Repo, op.Tag) {
		return false
	}
	return len(s.world.predict(asPush(op)).failures) == 0
}

// resendPush is a push whose event the receiver of the webhook Name rejects until it is dead-lettered. It then resends the event.
// The values are the numbers of events that were dead-lettered, resent, and left after that.
func resendPush(s *Site, p *Prediction, op Op) {
	*p = *s.world.predict(asPush(op))
	p.Expect(DeadLettered, "dead-lettered=1", "resent=1", "left=0")
}
