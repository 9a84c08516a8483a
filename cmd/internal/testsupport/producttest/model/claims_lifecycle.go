package model

import "fmt"

// firstLifecycleSeed is the lowest seed that may have the topics of this file, or RegionProcedures.
const firstLifecycleSeed = 100_000

// BuildRepo receives indexes that share their platforms, like cached rebuilds of BuildKit.
const BuildRepo = "ci/app"

// KeptByPull is the value of last_pulled in the retention rule of BuildRepo.
const KeptByPull = 2

func isLifecycleSeed(seed uint64) bool { return seed >= firstLifecycleSeed && seed%2 == 0 }

// lifecycleTopics change the environment of existing images and users, and check that their state stays in force.
func (g *claimGen) lifecycleTopics() []claimTopic {
	return []claimTopic{g.denials, g.rebuilds, g.scanResults, g.leavers}
}

func (g *claimGen) listViolations() { g.add(Op{Kind: "list-violations"}) }

func (g *claimGen) restoreRepo(repo string) {
	g.add(Op{Kind: "delete-and-restore", Repo: repo, Mode: g.oneOf("", "reuse", "reuse")})
}

func (g *claimGen) denials() []func() {
	rule := func() {
		g.add(Op{Kind: "set-signature-rule", Repo: "**", Tag: g.oneOf("", "v*", "v*"), Name: "k1", Mode: "refuse"})
	}
	rule()
	withdraw := func() { // Only the tag history connects the image with a rule for releases.
		repo, image := g.pushed("").Repo, g.oneOf(Taggable...)
		g.add(Op{Kind: "publish", Repo: repo, Image: image, Tag: "dev", Name: "k1", N: len(g.ops)})
		g.add(Op{Kind: "publish", Repo: repo, Image: image, Tag: "v1"})
		g.add(Op{Kind: "revoke", Repo: g.oneOf(repo, "**"), Name: image})
		g.add(Op{Kind: "delete", Repo: repo, Tag: "v1"})
		g.restoreRepo(repo)
	}
	return []func(){rule, withdraw, g.revoke, g.listViolations, g.listViolations}
}

func (g *claimGen) rebuilds() []func() {
	g.addProject("ci")
	g.add(Op{Kind: "set-retention", Project: "ci", Name: "builds", Repo: BuildRepo, Tag: "*", Mode: "last-pulled", N: KeptByPull})
	build := func() {
		g.add(Op{Kind: "build", Repo: BuildRepo, Tag: fmt.Sprint("b", len(g.ops)), Image: g.oneOf("p", "q"), Mode: g.oneOf("", "deploy")})
	}
	erase := func() { g.add(g.deletion("erase", "")) }
	eraseRebuild := func() {
		repo := g.oneOf("team/app", "team/lib")
		for _, index := range []string{"bc", "ab"} {
			g.add(Op{Kind: "publish", Repo: repo, Image: index, Tag: "dev", Name: "k1", N: len(g.ops)})
		}
		g.add(Op{Kind: "erase", Repo: repo, Tag: "dev"})
	}
	return []func(){build, build, build, erase, eraseRebuild}
}

func (g *claimGen) scanResults() []func() {
	g.add(Op{Kind: "set-vulnerability-rule", Repo: "**", Name: g.oneOf("medium", "critical"), Mode: "refuse"})
	scanners := func() { g.add(Op{Kind: "change-scanners", Mode: g.oneOf("add", "replace", "remove")}) }
	vex := func() {
		g.add(Op{Kind: "attach-vex", Repo: g.pushed("").Repo, Image: g.oneOf("b", "c", "c"), Mode: g.oneOf("name", "version", "digest")})
	}
	return []func(){scanners, vex, g.listViolations, func() { g.restoreRepo(g.pushed("").Repo) }}
}

func (g *claimGen) leavers() []func() {
	leaver := func(kind string, modes ...string) func() {
		return func() {
			g.add(Op{Kind: kind, Repo: "labs/app", Name: fmt.Sprint("leaver", len(g.ops)), Mode: g.oneOf(modes...)})
		}
	}
	return []func(){leaver("reuse-name", "", "stopped"), leaver("change-issuer", ""), leaver("abandon-webhook", "confirm", "move")}
}
