package model

import "time"

// Remote is a registry-wide remote for the second site, and is not shared. Each project has its own, named PROJECT/own.
const Remote = "peer"

// retryTime is the time within which a job retries a remote that has failed.
const retryTime = 35 * time.Second

func (g *Gen) remote(project string) string {
	return pick(g, Remote, project+"/own", project+"/own")
}

// checkRemote predicts an error if a project admin creates, changes or deletes an object that uses the registry-wide remote.
func (s *Site) checkRemote(p *Prediction, user, remote string) {
	if remote == Remote && !s.can(user, "administer", "**") {
		p.Refuse(OperatorSettings, Refused, NotFound)
	}
}

// generateLink interrupts the link only while it is in use.
func generateLink(g *Gen) Op {
	if !g.Site.linkDown && len(g.Site.Caches)+len(g.Site.Mirrors) > 0 && g.chance(60) {
		return Op{Kind: "set-link", User: Operator, Mode: "down"}
	}
	return Op{Kind: "set-link", User: Operator, Mode: "up"}
}

// setLink makes the second site reachable or unreachable for the first.
func setLink(s *Site, p *Prediction, op Op) {
	p.Commit = func(Result) {
		if s.linkDown {
			s.world.Now += upstreamMemory
		}
		s.linkDown = op.Mode == "down"
		if s.linkDown {
			s.world.Disrupted["mirrors"], s.world.Disrupted["proxy-fetch"] = true, true
		}
	}
}
