package meta

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A proxy moves tags without admission checks (META-18). If a project controls its source, the project's admins could serve any image
// under a registry-wide rule that checks only tag moves. From version 12 on, such a rule therefore denies the pulls of a project's proxy.
// The row in rangeProjectProxy outlives the proxy, because the fetched images do.

func projectProxyKey(p *metav1.Proxy) []byte {
	return nameKey(nil, rangeProjectProxy, proxyPrefix(p.GetRepositories()))
}

func usesProjectRemote(p *metav1.Proxy) bool { return RemoteOwners(p.GetRemote()) != policy.Everything }

// recordControl records whether the project controls the source of a proxy that replaces old, which may be nil. A project admin cannot
// undo that, so such an admin's change is rejected if it would make a rule deny the pulls of an existing cache.
func (t proxies) recordControl(old, p *metav1.Proxy) error {
	if t.tx.system.GetVersion() < version12 {
		return nil
	}
	newSource := old == nil || old.GetRemote() != p.GetRemote() || old.GetUpstream() != p.GetUpstream()
	widened := slices.ContainsFunc(p.GetAllow(), func(pattern string) bool { return !policy.Covers(old.GetAllow(), pattern) })
	byProject := (newSource || widened) && !t.tx.rights.Allows(policy.Administer, policy.Everything)
	hasContent := t.tx.hasPrefix(append(prefixKey(nil, rangeRepository), proxyPrefix(p.GetRepositories())...))
	takesOver := byProject && (old != nil || hasContent) && !t.tx.has(projectProxyKey(p))
	switch {
	case takesOver && wouldDenyPulls(t.tx.verdicts, p):
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY,
			"cache %s: if a project admin changes its source or allows more names, registry-wide policies deny its pulls: "+
				"ask an admin of ** for this change, or create a cache with another prefix", p.GetRepositories())
	case usesProjectRemote(p), byProject:
		t.tx.putEmpty(projectProxyKey(p))
	case newSource && !hasContent:
		t.tx.delIfExists(projectProxyKey(p))
	}
	return nil
}

// takeOver ends a project's control of a stored proxy, including the images that deleted proxies have left in it.
func (t proxies) takeOver(p *metav1.Proxy) error {
	if !t.tx.rights.Allows(policy.Administer, policy.Everything) || usesProjectRemote(p) {
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY,
			"cache %s: taking it over needs an admin of ** and a registry-wide remote", p.GetRepositories())
	}
	t.tx.scan(append(prefixKey(nil, rangeProjectProxy), proxyPrefix(p.GetRepositories())...), nil, func(k, _ []byte) bool {
		if prefix, _ := cutName(k[1:]); t.tx.proxyOf(prefix).GetRepositories() == p.GetRepositories() {
			t.tx.buf.del(k)
		}
		return true
	})
	return nil
}

// inProjectProxy reports whether a repository is cached from a source that its project controls, or did control.
func (r *rows) inProjectProxy(repository string) bool {
	if !r.hasPrefix(keysUnder(rangeProjectProxy, ProjectOf(repository))) {
		return false
	}
	row, p := r.repository(repository), r.proxyOf(repository)
	cached := isCached(row) || (row == nil && p != nil)
	for end := strings.LastIndexByte(repository, '/'); cached && end >= 0; end = strings.LastIndexByte(repository[:end], '/') {
		prefix := repository[:end+1]
		if r.has(nameKey(nil, rangeProjectProxy, prefix)) {
			return true
		}
		if prefix == proxyPrefix(p.GetRepositories()) {
			break
		}
	}
	return false
}

// OfProject reports whether a project controls the source of a cache. Registry-wide rules that deny pushes deny its pulls too.
func (p Proxies) OfProject(cache *metav1.Proxy) (bool, error) {
	found := p.v.system.GetVersion() >= version12 && p.v.has(projectProxyKey(cache))
	return found, p.v.err
}

// checksOnlyMoves reports whether a rule denies tag moves, but not pulls.
func checksOnlyMoves(rule admissionRule) bool {
	gate, _ := rule.(*metav1.Gate)
	return !rule.GetRefusePulls() && !gate.GetAllowPushes()
}

// registryPolicyOf returns the registry-wide policy as it applies to a repository.
func (r *rows) registryPolicyOf(p *metav1.VerdictPolicy, system *metav1.System, repository string) *metav1.VerdictPolicy {
	if system.GetVersion() < version12 || !slices.ContainsFunc(admissionRules(p, system, repository), checksOnlyMoves) ||
		!r.inProjectProxy(repository) {
		return p
	}
	out := &metav1.VerdictPolicy{Signers: p.GetSigners()}
	for _, rule := range admissionRules(p, system, repository) {
		denies := rule.GetRefusePulls() || checksOnlyMoves(rule)
		switch rule := rule.(type) {
		case *metav1.Requirement:
			requirement := proto.CloneOf(rule)
			requirement.RefusePulls = denies
			out.Requirements = append(out.Requirements, requirement)
		case *metav1.Gate:
			gate := proto.CloneOf(rule)
			gate.RefusePulls = denies
			out.Gates = append(out.Gates, gate)
		}
	}
	return out
}

// earlierProjectProxies returns the proxies from before version 12 that use a project's remote, or that a project admin saved last.
// An account that is no admin any more may have been one, unless the proxy has a registry-wide source or a reserved remote.
// The actor of the admin socket has no kind.
func earlierProjectProxies(a Access) []*metav1.Proxy {
	return slices.DeleteFunc(a.r.proxiesUnder(""), func(p *metav1.Proxy) bool {
		subject := p.GetSet().GetActor()
		if !strings.Contains(subject, ":") {
			subject = policy.KindUser + subject
		}
		account := a.Account(subject)
		rights := a.rules.For(policy.Identity{Subject: subject, Source: account.GetSource(), Groups: account.GetGroups()}, nil)
		isAccount := strings.HasPrefix(p.GetSet().GetActor(), policy.KindUser) || strings.HasPrefix(subject, policy.KindRobot)
		source := a.r.objectSource(metav1.ObjectKind_OBJECT_KIND_CACHE, p.GetRepositories())
		ofRegistry := (source != "" && !strings.Contains(source, "/")) || a.r.isReservedRemote(p.GetRemote(), true)
		mayHaveLeft := isAccount && !ofRegistry && haveProjectAdmins(a.rules, []string{p.GetRepositories()})
		wasAdmin := mayHaveLeft || rights.Allows(policy.Administer, p.GetRepositories())
		byProject := wasAdmin && !rights.Allows(policy.Administer, policy.Everything)
		return !byProject && !usesProjectRemote(p)
	})
}

// wouldDenyPulls reports whether a registry-wide rule denies the pulls of a proxy only if a project controls its source.
func wouldDenyPulls(registry *metav1.VerdictPolicy, p *metav1.Proxy) bool {
	applies := func(r admissionRule) bool {
		return checksOnlyMoves(r) && mayOverlap(r.GetRepositories(), p.GetRepositories())
	}
	return slices.ContainsFunc(registry.GetRequirements(), func(r *metav1.Requirement) bool { return applies(r) }) ||
		slices.ContainsFunc(registry.GetGates(), func(g *metav1.Gate) bool { return applies(g) })
}

// cachesToEnforce returns the patterns of the proxies in which version 12 makes a rule deny pulls.
func (v *View) cachesToEnforce(int64) (patterns []string) {
	for _, p := range earlierProjectProxies(v.Access()) {
		if wouldDenyPulls(v.verdicts, p) {
			patterns = append(patterns, p.GetRepositories())
		}
	}
	return patterns
}

// dropProjectProxyRows deletes the rows in rangeProjectProxy of a project that is being deleted.
func (t *change) dropProjectProxyRows(project string) {
	t.scan(keysUnder(rangeProjectProxy, project), nil, func(k, _ []byte) bool {
		t.buf.del(k)
		return true
	})
}
