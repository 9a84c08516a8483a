package model

import (
	"slices"
	"strings"
	"time"
)

// Rescanned is promised by user/vulnerabilities.md.
const Rescanned Invariant = "a requested scan replaces the report of an image"

// RescanTime is the time within which a requested scan ends.
const RescanTime = 4 * time.Second

// rescansFeature changes the vulnerabilities of an image. Policies must then use the new report in all repositories.
func rescansFeature() Feature {
	severity := func(g *Gen) string { return pick(g, "Low", "Medium", "High", "Critical") }
	return Feature{
		Name: "rescans", Extends: "scans", FirstSeed: firstExtendedSeed,
		Setup: func(g *Gen) []Op {
			push := g.firstPush()
			return []Op{push, {Kind: "rescan", User: Operator, Repo: push.Repo, Image: push.Image, Name: severity(g)}}
		},
		Kinds: []Kind{
			{Name: "rescan", Weight: 3, Needs: canRescan, Predict: rescan, Generate: func(g *Gen) Op {
				return Op{Repo: g.repo(), Image: pick(g, platforms...), Name: severity(g)}
			}},
		},
	}
}

// canRescan is false if the manual gives no time for the scan.
func canRescan(s *Site, op Op) bool {
	cached := slices.ContainsFunc(keys(s.Repos), func(repo string) bool { return s.isCache(repo) && s.Repos[repo].Manifests[op.Image] })
	return isCurrentName(s, op) && s.scansAtOnce(op.Image) && !cached
}

// rescan requests a scan of Image, in which the scanner now finds the severity Name. It returns the severities in the report.
func rescan(s *Site, p *Prediction, op Op) {
	if !s.authorizeCall(p, op.User, "push", op.Repo) {
		return
	}
	if !s.repo(op.Repo).Manifests[op.Image] {
		p.Refuse(Absent, NotFound)
	}
	p.Expect(Rescanned, strings.ToLower(op.Name))
	p.Commit = func(Result) {
		s.Findings[op.Image] = op.Name
		s.world.Now += RescanTime
	}
}
