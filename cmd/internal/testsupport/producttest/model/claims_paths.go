package model

// firstPathSeed is the lowest seed that may have the topics of this file.
const firstPathSeed = 110_000

func isPathSeed(seed uint64) bool { return seed >= firstPathSeed && seed%4 == 0 }

// comparePaths reaches one image or user in several ways, which must agree. Each topic runs once, and leaves no policy.
func (g *claimGen) comparePaths() {
	topics := []func(){g.pullPaths, g.cachePaths, g.copyPaths, g.loginPaths}
	for _, i := range g.Perm(len(topics)) {
		topics[i]()
	}
}

func (g *claimGen) publishSigned(site int, repo, tag, image string) {
	g.add(Op{Kind: "publish", Site: site, Repo: repo, Tag: tag, Image: image, Name: "k1", N: len(g.ops)})
}

func (g *claimGen) pullPaths() {
	for range 4 {
		g.push()
	}
	repo, tag := g.pushed("").Repo, g.oneOf(Tags...)
	g.publishSigned(0, repo, tag, "ab")
	g.add(Op{Kind: "add-self-tags", Repo: repo, Image: "ab"})
	g.publishSigned(0, repo, tag, "c")
	g.add(Op{Kind: "publish", Repo: "team/lib", Tag: tag, Image: g.oneOf("a", "ab"), Name: g.oneOf("", "k2"), N: len(g.ops)})
	g.publishSigned(0, "team/lib", tag, "c")
	g.add(Op{Kind: "set-signature-rule", Repo: "**", Name: "k1", Mode: "refuse"})
	for _, platform := range Images["ab"].Children {
		g.add(Op{Kind: "revoke", Repo: repo, Name: platform})
		g.add(Op{Kind: "compare-clients"})
	}
	changes := []Op{{Kind: "roll-back", Repo: "team/lib", Tag: tag}, {Kind: "delete-signature", Repo: repo, Image: "c"}}
	for _, i := range g.Perm(len(changes)) {
		g.add(changes[i])
	}
	g.add(Op{Kind: "set-signature-rule"})
}

func (g *claimGen) cachePaths() {
	const keep = 20
	places := g.places
	g.addUpstream()
	g.places = places
	g.add(Op{Kind: "configure-cache", Mode: "keep-removed-tags", N: keep})
	revoked := g.oneOf("a", "b", "ab")
	g.publishSigned(1, UpstreamRepo, "v1", revoked)
	g.add(Op{Kind: "set-signature-rule", Repo: "hub/**", Tag: g.oneOf("", "v*", "v*"), Name: "k1", Mode: "refuse"})
	g.add(Op{Kind: "pull-cache"})
	g.add(Op{Kind: "revoke", Repo: g.oneOf(CachedRepo, "hub/**"), Name: revoked})
	g.add(Op{Kind: "evict", Repo: CachedRepo, Image: revoked})
	g.add(Op{Kind: "set-signature-rule"})
	g.publishSigned(1, UpstreamRepo, "v2", "c")
	g.add(Op{Kind: "push", Site: 1, Repo: UpstreamRepo, Image: "k1-c"})
	g.add(Op{Kind: "delete-upstream", Repo: CachedRepo, Tag: g.oneOf("", "v2"), Image: "c", N: keep})
	g.add(Op{Kind: "configure-cache", Mode: g.oneOf("", "min-age")})
	g.add(Op{Kind: "compare-previews"})
}

func (g *claimGen) copyPaths() {
	g.add(Op{Kind: "copy-excluded", Repo: "labs/copied", Tag: "dev", Image: g.oneOf(Taggable...)})
	g.add(Op{Kind: "resend-outdated", Repo: "labs/old", Tag: "v1", Mode: g.oneOf("", "rename", "rename")})
	g.add(Op{Kind: "import-deleted", Repo: "labs/imported", Tag: "v1", Image: "a", N: pick(g.Gen, -3600, 300, 86400)})
	g.add(Op{Kind: "fix-vulnerability", Repo: "labs/tracked", Tag: "v1", Image: "c", Mode: g.oneOf("pin", "add-self-tags")})
	g.add(Op{Kind: "protect-library", Repo: g.oneOf("nginx", "nginx", "library/nginx"), Tag: "v1"})
}

func (g *claimGen) loginPaths() {
	for _, mode := range []string{"locked", "renamed"} {
		g.add(Op{Kind: "reuse-name", Repo: "labs/app", Name: mode + "@example.com", Mode: mode})
	}
	g.add(Op{Kind: "review-logins", Name: Reader})
}
