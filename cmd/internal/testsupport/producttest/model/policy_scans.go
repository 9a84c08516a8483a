package model

import (
	"slices"
	"strings"
)

// Severities has the severity of the vulnerability that the scanner first finds in each image. All have the same ID.
var Severities = map[string]string{"b": "Medium", "c": "Critical"}

func scansFeature() Feature {
	return Feature{
		Name: "scans", Setup: addReaders,
		Kinds: []Kind{
			{Name: "set-vulnerability-rule", Weight: 4, Predict: setPolicyRule, Generate: func(g *Gen) Op {
				op := generatePolicyRule(g, pick(g, "Medium", "High", "Critical"), pick(g, "", "refuse", "deny", "both"))
				if g.migrationOption(40) {
					op.Role = "pusher"
				}
				return op
			}},
			{Name: "exempt", Weight: 2, Predict: exempt, Generate: func(g *Gen) Op { return Op{Repo: g.pattern(), N: pick(g, 0, 40, 90)} }},
		},
		Settle:        settleScans,
		DeleteProject: func(s *Site, project string) { deleteKeysOf(s.Exemptions, project) },
	}
}

// settleScans records that pushed images have been scanned. The report of an image that is only in a cache or the trash is optional.
func settleScans(s *Site) {
	for _, image := range Taggable {
		pushed := slices.ContainsFunc(keys(s.Repos), func(repo string) bool {
			return s.Repos[repo].Manifests[image] && s.Repos[repo].Cached == nil
		})
		if !s.Scanned[image] && s.lacksLayers(image) {
			s.ScanMayFail[image] = true
		}
		s.Scanned[image] = pushed && (s.Scanned[image] || s.scansAtOnce(image))
	}
}

// lacksLayers reports whether a cache has the manifest of an image, and may be unable to fetch its layers for a scan.
func (s *Site) lacksLayers(image string) bool {
	for repo, r := range s.Repos {
		if r.Cached == nil || !r.Manifests[image] || r.Cached.Complete[image] {
			continue
		}
		if !s.online(repo) || !match(s.cacheOf(repo).Allow, repo) || s.quota(projectOf(repo)).Layers > 0 {
			return true
		}
	}
	return false
}

// scansAtOnce reports whether a push leads to a report. A failed scan is retried only after minutes, in all repositories.
func (s *Site) scansAtOnce(image string) bool { return !s.paused && !s.ScanMayFail[image] }

// scanBlocksTag reports whether a tag move waits for a scan that finds a violation.
func (s *Site) scanBlocksTag(rule PolicyRule, repo, image string) bool {
	return slices.ContainsFunc(withChildren(image), func(platform string) bool {
		return len(Images[platform].Children) == 0 && s.scansAtOnce(platform) && s.vulnerable(rule, repo, platform)
	})
}

// exempt exempts the vulnerability in the pattern Repo for N seconds, or ends the exemption if N is 0.
func exempt(s *Site, p *Prediction, op Op) {
	if s.authorizeCall(p, op.User, "administer", op.Repo) && op.N == 0 && s.passed(s.Exemptions[op.Repo]) {
		p.Tolerate(NotFound)
	}
	p.Commit = func(Result) { s.Exemptions[op.Repo] = s.expiry(op) }
}

// vulnerable reports whether a scan finds a vulnerability that violates a rule.
func (s *Site) vulnerable(rule PolicyRule, repo, image string) bool {
	for pattern, until := range s.Exemptions {
		if match(pattern, repo) && !s.passed(until) {
			return false
		}
	}
	order := strings.Fields("Medium High Critical")
	return slices.ContainsFunc(withChildren(image), func(platform string) bool {
		return slices.Index(order, s.Findings[platform]) >= slices.Index(order, rule.Severity)
	})
}

func (s *Site) scanResult(rule PolicyRule, repo, image string) (c compliance) {
	s.touch("scans", repo, image)
	for _, platform := range withChildren(image) {
		switch {
		case len(Images[platform].Children) > 0:
		case s.vulnerable(rule, repo, platform) && (s.Scanned[platform] || rule.DenyUnscanned):
			return unmet
		case !s.Scanned[platform]:
			c = undecided
		}
	}
	return c
}
