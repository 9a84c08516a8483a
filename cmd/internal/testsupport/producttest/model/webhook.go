package model

import (
	"maps"
	"slices"
	"time"
)

// WebhookOwned is promised by admin/webhooks.md.
const WebhookOwned Invariant = "a webhook is stopped exactly while its creator is no admin, and paused after a restore"

// registryHook is the name of the registry-wide webhook. Each project has PROJECT/hook.
const registryHook = "all"

// Webhook sends the events of the pattern Repos to the receiver.
type Webhook struct {
	Repos, Tags, Creator string
	AllActions           bool
	Revoked              bool                     // by an offboarding, until the webhook gets a creator again
	Restored             bool                     // from a backup
	Pending              map[string]time.Duration // by the value of list-deliveries: when the push must have arrived
}

func webhooksFeature() Feature {
	named := func(g *Gen) Op { return Op{Name: g.webhook()} }
	return Feature{
		Name: "webhooks", FirstSeed: firstExtendedSeed,
		Setup: func(g *Gen) []Op {
			resend := g.firstPush()
			resend.Kind, resend.Name = "resend-push", registryHook
			return []Op{
				{Kind: "create-webhook", User: "ann", Name: "team/hook", Repo: "team/app"},
				{Kind: "update-webhook", User: "ann", Name: "team/hook", Repo: "team/**", Mode: "all-actions"},
				{Kind: "test-webhook", User: "ann", Name: "team/hook"},
				{Kind: "create-webhook", User: Operator, Name: "prod/hook", Repo: "prod/**"},
				{Kind: "delete-webhook", User: Operator, Name: "prod/hook"},
				{Kind: "create-webhook", User: Operator, Name: registryHook, Repo: "**"},
				resend,
			}
		},
		Kinds: []Kind{
			{Name: "create-webhook", Weight: 3, Predict: createWebhook, Generate: generateWebhook},
			{Name: "update-webhook", Weight: 4, Predict: updateWebhook, Generate: generateWebhook},
			{Name: "delete-webhook", Weight: 1, Predict: deleteWebhook, Generate: named},
			{Name: "test-webhook", Weight: 1, Predict: testWebhook, Generate: named},
			{Name: "resend-push", Weight: 1, Needs: canResendPush, Predict: resendPush, Generate: func(g *Gen) Op {
				return Op{User: Operator, Name: g.webhook(), Repo: g.repo(), Tag: pick(g, Tags...), Image: pick(g, platforms...)}
			}},
			{Name: "list-webhooks", Read: true, Predict: listWebhooks},
			{Name: "list-deliveries", Read: true, Predict: listDeliveries},
		},
		Amend:   amendForWebhooks,
		Written: queuePush,
		Settle:  postponeDeliveries,
		Probes: func(s *Site) []Op {
			if !s.hasAccepted("create-webhook") {
				return nil
			}
			return []Op{{Kind: "list-webhooks", User: Operator}, {Kind: "list-deliveries", User: Operator}}
		},
		DeleteProject: func(s *Site, project string) { deleteKeysOf(s.Webhooks, project) },
	}
}

func (g *Gen) webhook() string { return pick(g, registryHook, "team/hook", "prod/hook") }

// generateWebhook chooses no robot or token as the creator, because the model does not track their limits in a webhook.
func generateWebhook(g *Gen) Op {
	op := Op{User: pick(g, Users...), Name: g.webhook(), Tag: pick(g, "", "", "v*"), Mode: pick(g, "", "all-actions")}
	op.Repo = ownerOf(op.Name)
	if op.Name != registryHook && g.chance(30) {
		op.Repo = projectOf(op.Name) + "/app"
	}
	return op
}

// ownerOf returns the pattern whose admins manage the object NAME or PROJECT/NAME.
func ownerOf(name string) string {
	if projectOf(name) == name {
		return "**"
	}
	return projectOf(name) + "/**"
}

// manage predicts an error unless the object Name exists and the user manages it. The object may be hidden from other users.
func (s *Site) manage(p *Prediction, op Op, exists bool) {
	if !s.authorizeCall(p, op.User, "administer", ownerOf(op.Name)) {
		p.Tolerate(NotFound)
	} else if !exists {
		p.Refuse(Absent, NotFound)
	}
}

// manageWebhook is like manage, and also accepts an admin of only the webhook's repositories.
func (s *Site) manageWebhook(p *Prediction, op Op) {
	h := s.Webhooks[op.Name]
	if h == nil || !s.can(op.User, "administer", h.Repos) {
		s.manage(p, op, h != nil)
	}
}

// webhookStates returns the reasons why a webhook sends nothing.
func (s *Site) webhookStates(name string) (states []string) {
	h := s.Webhooks[name]
	if h.Revoked || !s.can(h.Creator, "administer", h.Repos) {
		states = append(states, "stopped")
	}
	if h.Restored && s.paused {
		states = append(states, "paused")
	}
	return states
}

func (s *Site) sends(name string) bool {
	return s.Webhooks[name] != nil && len(s.webhookStates(name)) == 0
}

func (h *Webhook) configure(op Op) {
	h.Repos, h.Tags, h.AllActions = op.Repo, op.Tag, op.Mode == "all-actions"
	h.Creator, h.Revoked = op.User, false
}

// createWebhook creates the webhook Name for the patterns Repo and Tag. Mode all-actions subscribes to more than tag.push.
func createWebhook(s *Site, p *Prediction, op Op) {
	if s.authorizeCall(p, op.User, "administer", op.Repo) && s.Webhooks[op.Name] != nil {
		p.Refuse(Absent, Refused)
	}
	p.Commit = func(Result) {
		s.Webhooks[op.Name] = &Webhook{Pending: map[string]time.Duration{}}
		s.Webhooks[op.Name].configure(op)
	}
}

// updateWebhook has the arguments of createWebhook. It keeps the pending events that still match.
func updateWebhook(s *Site, p *Prediction, op Op) {
	h := s.Webhooks[op.Name]
	s.manageWebhook(p, op)
	s.authorizeCall(p, op.User, "administer", op.Repo)
	p.Commit = func(Result) {
		h.configure(op)
		covered := s.coveredEvents(op.Name)
		maps.DeleteFunc(h.Pending, func(value string, _ time.Duration) bool { return !slices.Contains(covered, value) })
	}
}

func deleteWebhook(s *Site, p *Prediction, op Op) {
	s.manageWebhook(p, op)
	p.Commit = func(Result) { delete(s.Webhooks, op.Name) }
}

// testWebhook lists the webhooks from which the receiver got a test event.
func testWebhook(s *Site, p *Prediction, op Op) {
	s.manageWebhook(p, op)
	if !p.Refused() && !s.sends(op.Name) {
		p.Tolerate(Refused)
	}
	p.Expect(Delivered, op.Name)
}

// listWebhooks lists "NAME REPOSITORIES CREATOR STATE".
func listWebhooks(s *Site, p *Prediction, _ Op) {
	p.Expect(WebhookOwned)
	for _, name := range keys(s.Webhooks) {
		h := s.Webhooks[name]
		prefix := name + " " + h.Repos + " user:" + h.Creator + " "
		switch states := s.webhookStates(name); len(states) {
		case 0:
			p.Expect(WebhookOwned, prefix+"active")
		case 1:
			p.Expect(WebhookOwned, prefix+states[0])
		default:
			p.Allow(prefix+states[0], prefix+states[1])
		}
	}
}

func amendForWebhooks(s *Site, p *Prediction, op Op) {
	switch op.Kind {
	case "restore-backup":
		p.afterCommit(func() {
			for _, h := range s.Webhooks {
				h.Restored = true
			}
		})
	case "rename":
		for _, h := range s.Webhooks {
			if match(h.Repos, op.From) && !match(h.Repos, op.Repo) && !s.can(op.User, "administer", h.Repos) {
				p.Refuse(OperatorSettings, Refused)
			}
		}
	case "offboard":
		for _, name := range keys(s.Webhooks) {
			s.offboardWebhook(p, op, name)
		}
	}
}

func (s *Site) offboardWebhook(p *Prediction, op Op, name string) {
	h := s.Webhooks[name]
	inScope := op.Project == "" || op.Project == projectOf(name)
	if !inScope || "user:"+h.Creator != op.Subject {
		return
	}
	if op.Name != "" && !s.can(op.Name, "administer", h.Repos) {
		p.Refuse(HandOver, Refused)
	}
	p.afterCommit(func() {
		s.touchAll("offboarding")
		if op.Name != "" {
			h.Creator, h.Revoked = op.Name, false
		} else if op.N == 1 {
			h.Revoked = true
		}
	})
}
