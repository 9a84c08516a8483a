package model

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// firstClaimSeed is the lowest seed that checks claims. Every third seed after it does too.
const firstClaimSeed = 80_000

// The users and repositories of a run that checks claims.
const (
	// Reader may pull everything and push nothing, so policies apply.
	Reader = "ben"
	// Lead administers the projects of the main site. At the peer, Lead is the login of the cache and of the pull rule.
	Lead = "ann"
	// UpstreamRepo is the peer's repository that the pull rule copies to prod/app, and that the main site caches as CachedRepo.
	UpstreamRepo = "vendor/app"
	CachedRepo   = "hub/app"
)

var (
	// ClaimRepos has the repositories of each site, without CachedRepo.
	ClaimRepos = [Sites][]string{
		{"team/app", "team/lib", "prod/app", "prod/lib", "labs/app"},
		{UpstreamRepo, CopyPrefix + "team/app", CopyPrefix + "team/lib"},
	}
	// ClaimImages lists the images, which collide often. The first is pushed only by digest, so no tag history keeps it.
	ClaimImages = []string{"bc", "ab", "a", "b", "c"}
)

// ChecksClaims reports whether a run ignores predictions, and compares the product's own statements with its behavior.
func ChecksClaims(ops []Op) bool { return len(ops) > 0 && ops[0].Kind == "check-claims" }

// ClaimSetup returns the operations that the checks of claims assume. It is empty for other runs.
func ClaimSetup(ops []Op) []Op {
	if !ChecksClaims(ops) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(ops), func(op Op) bool { return op != ops[0] && op != readerRule(op.Site) })
}

func isClaimSeed(seed uint64) bool { return seed >= firstClaimSeed && (seed-firstClaimSeed)%3 == 0 }

// claimGen generates operations without running the model, so that a wrong prediction cannot exclude an input.
type claimGen struct {
	*Gen
	places []Op // the sites and repositories that receive pushes
	pushes []Op
}

// claimTopic adds the setup of a group of features, and returns its generators. A repeated generator runs more often.
type claimTopic func() []func()

// generateClaims returns operations for two or three topics. With more, their rules would reject most operations.
func generateClaims(seed uint64, steps int) []Op {
	g := &claimGen{Gen: &Gen{Rand: rand.New(rand.NewPCG(seed, 0)), seed: seed}}
	g.places = []Op{{Repo: "team/app"}, {Repo: "team/app"}, {Repo: "prod/app"}}
	g.add(Op{Kind: "check-claims", Mode: pick(g.Gen, "", "gc.untagged", "gc.untagged")})
	g.addReader(0)
	for _, project := range []string{"team", "prod", "labs"} {
		g.addProject(project)
	}
	if isPathSeed(seed) {
		g.ops[0].Mode = ""
		g.comparePaths()
		return g.ops
	}
	generators := []func(){g.push, g.push, g.push, g.push, g.sign, g.pin, g.delete}
	topics := []claimTopic{g.policies, g.git, g.renames, g.deletions, g.replication, g.caches, g.restrictions}
	if isLifecycleSeed(seed) {
		topics = g.lifecycleTopics()
		steps = steps * 2 / 3 // Their operations take longer.
	}
	for _, i := range g.Perm(len(topics))[:pick(g.Gen, 2, 3, 3)] {
		generators = append(generators, topics[i]()...)
	}
	for range 6 {
		g.push()
	}
	for len(g.ops) < steps {
		pick(g.Gen, generators...)()
	}
	return g.ops
}

func (g *claimGen) add(op Op) {
	if op.User == "" {
		op.User = Operator
	}
	g.ops = append(g.ops, op)
}

func (g *claimGen) oneOf(values ...string) string { return pick(g.Gen, values...) }

// pushed returns an operation for the site, repository, tag and image of a recent push.
func (g *claimGen) pushed(kind string) Op {
	const recent = 8
	op := pick(g.Gen, g.pushes[max(len(g.pushes)-recent, 0):]...)
	return Op{Kind: kind, Site: op.Site, Repo: op.Repo, Tag: op.Tag, Image: op.Image}
}

func (g *claimGen) addReader(site int) { g.add(readerRule(site)) }

func readerRule(site int) Op {
	return Op{Kind: "set-rule", User: Operator, Site: site, Name: "readers", Subject: "user:" + Reader, Role: "viewer", Repo: "**"}
}

func (g *claimGen) addProject(project string) {
	g.add(Op{Kind: "create-project", Project: project})
	g.add(Op{Kind: "set-member", Project: project, Subject: "user:" + Lead, Role: "admin"})
}

func (g *claimGen) addUpstream() {
	upstream := Op{Site: 1, Repo: UpstreamRepo}
	if slices.Contains(g.places, upstream) {
		return
	}
	g.places = append(g.places, upstream, upstream)
	g.addReader(1)
	g.add(Op{Kind: "create-project", Site: 1, Project: "vendor"})
	g.add(Op{Kind: "set-rule", Site: 1, Name: "base", Subject: "user:" + Lead, Role: "viewer", Repo: "base/**"})
	g.setUpstreamRole("viewer")
}

func (g *claimGen) setUpstreamRole(role string) {
	g.add(Op{Kind: "set-member", Site: 1, Project: "vendor", Subject: "user:" + Lead, Role: role})
}

func (g *claimGen) push() {
	op := pick(g.Gen, g.places...)
	op.Kind, op.Image, op.Tag = "publish", g.oneOf(ClaimImages...), g.oneOf("", "v1", "v1", "v2", "dev")
	if op.Image == ClaimImages[0] {
		op.Tag = ""
	}
	op.Name, op.N = g.oneOf("", "k1", "k1", "k2"), len(g.ops)
	g.pushes = append(g.pushes, op)
	g.add(op)
	if isLifecycleSeed(g.seed) && g.chance(25) {
		g.add(Op{Kind: "add-self-tags", Repo: op.Repo, Image: op.Image})
	}
}

func (g *claimGen) sign() {
	op := g.pushed("cosign")
	op.Tag, op.Name, op.N = "", g.oneOf(SigningKeys...), len(g.ops)
	if g.chance(25) {
		op = Op{Kind: "push", Site: op.Site, Repo: op.Repo, Image: op.Name + "-" + op.Image}
	}
	g.add(op)
}

func (g *claimGen) pin() {
	op := g.pushed("pin")
	op.Tag, op.N = "", 86400
	if g.chance(60) {
		op.Kind, op.N = "unpin", 0
	}
	g.add(op)
}

// deletion returns an operation for a tag, an image or a whole repository.
func (g *claimGen) deletion(kind, mode string) Op {
	op := g.pushed(kind)
	op.Mode = mode
	switch {
	case g.chance(15):
		op.Tag, op.Image = "", ""
	case op.Tag != "" && g.chance(60):
		op.Image = ""
	default:
		op.Tag = ""
	}
	return op
}

func (g *claimGen) delete() { g.add(g.deletion("delete", g.oneOf("", "", "undo"))) }

func (g *claimGen) retain() {
	g.add(Op{Kind: "set-retention", Name: "old", Repo: g.oneOf("**", "**", "team/**"), Tag: g.tagPattern()})
	g.add(Op{Kind: "retain", Mode: g.oneOf("", "undo", "undo")})
}

func (g *claimGen) promote() {
	op := pick(g.Gen, Op{From: "team/app", Repo: "prod/app"}, Op{From: "prod/app", Repo: "team/app"})
	op.Kind, op.Image, op.Tag = "promote", g.pushed("").Image, g.oneOf(Tags...)
	g.add(op)
}

func (g *claimGen) signatureRule(site int, project string) {
	op := Op{Kind: "set-signature-rule", Site: site, Project: project}
	if g.chance(80) {
		op.Repo, op.Tag = strings.TrimPrefix(project+"/**", "/"), g.oneOf("", "", "v*")
		op.Name, op.Mode = g.oneOf("k1", "k1", "k2"), g.oneOf("", "refuse", "refuse", "refuse")
	}
	g.add(op)
}

func (g *claimGen) revoke() {
	image := g.pushed("")
	g.add(Op{Kind: g.oneOf("revoke", "revoke", "unrevoke"), Site: image.Site, Repo: image.Repo, Name: image.Image})
}

func (g *claimGen) policies() []func() {
	rule := func() { g.signatureRule(0, g.oneOf("", "", "", "team", "prod")) }
	return []func(){rule, rule, rule, g.revoke, g.revoke, g.promote}
}

func (g *claimGen) git() []func() {
	g.add(Op{Kind: "apply-files"})
	apply := func() {
		parts := filter([]string{"scanned", "exemption", "description"}, func(string) bool { return g.chance(65) })
		g.add(Op{Kind: "apply-files", Mode: strings.Join(parts, " "), Name: g.oneOf("", "", "", "k1"), Repo: "team/app", N: g.IntN(3)})
	}
	rule := func() {
		project := g.oneOf(Projects...)
		op := Op{Kind: "set-vulnerability-rule", Project: project}
		if g.chance(65) {
			op.Repo, op.Tag, op.Name, op.Mode = project+"/**", g.oneOf("", "v*"), g.oneOf("medium", "critical"), "refuse"
		}
		g.add(op)
	}
	return []func(){apply, apply, apply, rule, func() { g.whileFrozen(pick(g.Gen, apply, apply, g.retain, g.push)) }}
}

func (g *claimGen) whileFrozen(generate func()) {
	pattern := g.project() + "/**"
	g.add(Op{Kind: "freeze", User: Lead, Repo: pattern, N: 86400})
	generate()
	g.add(Op{Kind: "unfreeze", User: Lead, Repo: pattern})
}

func (g *claimGen) renames() []func() {
	rename := func() {
		from := g.oneOf("team/app", "team/app", "prod/app")
		to := g.oneOf(from, "team/lib", "prod/lib", "labs/app")
		if to != from && g.chance(50) {
			g.add(Op{Kind: "delete-alias", Repo: to})
		}
		g.add(Op{Kind: "rename", User: g.oneOf(Operator, Operator, Lead), From: from, Repo: to})
	}
	endName := func() {
		if g.chance(50) {
			g.add(Op{Kind: "delete-alias", Repo: g.oneOf(ClaimRepos[0]...)})
			return
		}
		g.add(Op{Kind: "delete-repo", Repo: "labs/app", Mode: "permanent"})
		g.add(Op{Kind: "delete-project", Project: "labs"})
		g.addProject("labs")
	}
	rule := func() { g.signatureRule(0, g.oneOf("", "", "team")) }
	return []func(){rename, rename, rename, rename, endName, rule, g.revoke}
}

func (g *claimGen) deletions() []func() {
	erase := func() { g.add(g.deletion("erase", "")) }
	empty := func() { g.add(g.deletion("purge", "")) }
	collect := func() { g.add(Op{Kind: "collect", Mode: g.oneOf("", "undo", "undo")}) }
	return []func(){erase, empty, empty, collect, g.delete, g.retain}
}

func (g *claimGen) replication() []func() {
	g.addUpstream()
	direction := g.oneOf("pull", "pull", "push")
	if direction == "pull" && g.chance(80) { // Newer tags at the target make most verifications fail.
		g.places = filter(g.places, func(place Op) bool { return place.Repo != "prod/app" })
	}
	rule := func() {
		g.add(Op{Kind: "set-replication", Name: direction, Tag: g.oneOf("", "", "v*"), Mode: g.oneOf("", "events")})
	}
	rule()
	verify := func() { g.add(Op{Kind: "verify-replication", Name: direction}) }
	run := func() {
		g.add(Op{Kind: "replicate", Name: direction})
		verify()
	}
	signCopy := func() {
		op := Op{Kind: "cosign", Repo: "prod/app", Image: g.pushed("").Image, Name: "k2", N: len(g.ops)}
		if direction == "push" {
			op.Site, op.Repo = 1, CopyPrefix+"team/app"
		}
		g.add(op)
	}
	access := func() { g.setUpstreamRole(g.oneOf("", "viewer", "viewer")) }
	return []func(){run, run, verify, signCopy, signCopy, g.sign, access, pick(g.Gen, rule, g.promote)}
}

func (g *claimGen) caches() []func() {
	g.addUpstream()
	cache := func() {
		g.add(Op{Kind: "configure-cache", Mode: g.oneOf("", "keep-removed-tags", "keep-removed-tags", "min-age"), N: pick(g.Gen, 0, 20)})
	}
	cache()
	pull := func() { g.add(Op{Kind: "pull-cache"}) }
	outage := func() { g.add(Op{Kind: "outage", Mode: g.oneOf("partial", "partial", "total"), N: pick(g.Gen, 5, 40)}) }
	rule := func() { g.signatureRule(1, "") }
	withdraw := func() { g.add(Op{Kind: "delete", Site: 1, Repo: UpstreamRepo, Tag: g.oneOf(Tags...)}) }
	return []func(){cache, pull, pull, pull, outage, withdraw, rule, g.revoke, g.retain}
}

func (g *claimGen) restrictions() []func() {
	protect := func() {
		op := Op{Kind: "set-protection", Name: "all", Repo: "**", Tag: "*", FromTag: "dev", Subject: "nobody", Mode: "move"}
		switch {
		case g.chance(25):
			op = Op{Kind: "delete-protection", Name: "all"}
		case g.chance(40):
			op.Project, op.Name, op.Tag = g.project(), fmt.Sprintf("rule-%03d", len(g.ops)), g.tagPattern()
			op.Repo, op.FromTag, op.Mode = op.Project+"/**", "", g.oneOf("move", "move", "both")
		}
		g.add(op)
	}
	quota := func() {
		g.add(Op{Kind: "limit-trash", Project: g.oneOf("team", "prod", "labs", "labs"), N: pick(g.Gen, 0, 0, 1, 9)})
	}
	return []func(){protect, quota, g.delete, g.retain}
}
