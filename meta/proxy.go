package meta

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeProxy        byte = 0x68 // name prefix, with its slash -> Proxy
	rangeNamespace    byte = 0x69 // name registry -> ProxyNamespace
	rangeProjectProxy byte = 0x6a // name prefix, with its slash -> nothing: a project controls what is or was fetched there
	rangeSighting     byte = 0xac // name repository, digest -> ProxySighting
	rangeUpstreamTag  byte = 0xad // name repository, name tag -> UpstreamTag
	rangeDescribed    byte = 0xae // name repository, digest, name tag -> nothing: the UpstreamTag describes that manifest
)

// proxyFeature declares the commands, key ranges and events of pull-through caches.
var proxyFeature = feature{
	commands: []commandSpec{
		command(version8, maySetProxy, withChange(proxies.set)),
		command(version8, adminOfRepositories, withChange(proxies.remove)),
		command(version8, nodesOnly, (*txn).followUpstream, changesRepository, checksQuota),
		command(version8, nodesOnly, (*txn).evictImage, changesRepository),
		command(version10, nodesOnly, (*txn).noteUpstreamTag, changesRepository),
		command(version10, nodesOnly, (*txn).admitImage, changesRepository),
		command(version10, mayReleaseImage, (*txn).releaseImage, changesRepository, allowedInProxy),
	},
	ranges: []keyRange{
		{rangeProxy, "proxy", restoreKeep},
		{rangeNamespace, "namespace", restoreKeep},
		{rangeProjectProxy, "project proxy", restoreKeep},
		{rangeSighting, "proxy sighting", restoreKeep},
		{rangeUpstreamTag, "upstream tag", restoreKeep},
		{rangeDescribed, "described", restoreKeep},
	},
	actions: actionNames{
		metav1.Action_ACTION_SET_PROXY:     "proxy.set",
		metav1.Action_ACTION_REMOVE_PROXY:  "proxy.remove",
		metav1.Action_ACTION_RELEASE_IMAGE: "proxy.release",
	},
}

func maySetProxy(t accounts, c *metav1.SetProxy) error {
	return t.may(policy.Administer, c.GetProxy().GetRepositories())
}

// A proxy (pull-through cache) fills the repositories under a prefix from another registry. Such a repository has its own
// kind from its creation. Only Fetcher adds content to it, and Fetcher adds content to no other repository. Everything in
// it was therefore fetched, and can be fetched again (META-16).

const (
	maxProxies, maxProjectProxies = 200, 20
	// maxProxyEntries limits the allowed patterns and the namespaces of one proxy.
	maxProxyEntries = 100
	// MaxProxyTime limits the durations in a proxy's configuration, in nanoseconds.
	MaxProxyTime = 3650 * units.Day
)

// registryHost matches a registry's host and port as they appear in image references.
var registryHost = regexp.MustCompile(`^([a-z0-9]([a-z0-9.-]*[a-z0-9])?|\[[0-9a-f:]+\])(:[0-9]{1,5})?$`)

// Fetcher returns the actor under which pull-through caches write.
func Fetcher() *metav1.Actor { return &metav1.Actor{Name: "system:proxy", Method: "system"} }

func (t *change) fetching() bool {
	a := t.env.GetActor()
	return a.GetMethod() == "system" && a.GetName() == "system:proxy"
}

func isCached(row *metav1.Repository) bool {
	return row.GetKind() == metav1.RepositoryKind_REPOSITORY_KIND_PROXY
}

// proxyPrefix returns the prefix of the repository names that a proxy's pattern matches.
func proxyPrefix(pattern string) string { return strings.TrimSuffix(pattern, policy.Everything) }

func (r *rows) proxyAt(prefix string) *metav1.Proxy {
	return lookup[metav1.Proxy](r, nameKey(r.key[:0], rangeProxy, prefix))
}

// proxyOf returns the proxy with the longest prefix that matches a repository, or nil if there is none.
func (r *rows) proxyOf(repository string) *metav1.Proxy {
	for end := len(repository); end >= 0; {
		end = strings.LastIndexByte(repository[:end], '/')
		if p := r.proxyAt(repository[:end+1]); p != nil {
			return p
		}
	}
	return nil
}

func (r *rows) proxiesUnder(prefix string) (all []*metav1.Proxy) {
	r.scan(append(prefixKey(nil, rangeProxy), prefix...), nil, func(k, value []byte) bool {
		all = append(all, &metav1.Proxy{})
		return r.decode(k, value, all[len(all)-1])
	})
	return all
}

// repositoriesUnder calls fn for each repository whose name starts with prefix, until fn returns false.
func (r *rows) repositoriesUnder(prefix string, fn func(name string, row *metav1.Repository) bool) {
	r.scan(append(prefixKey(nil, rangeRepository), prefix...), nil, func(k, value []byte) bool {
		name, _ := cutName(k[1:])
		row := &metav1.Repository{}
		return r.decode(k, value, row) && fn(name, row)
	})
}

// checkProxyOrPush rejects a command that would mix fetched and pushed content in one repository (META-16).
func (t *change) checkProxyOrPush(c *metav1.Command, repository string) error {
	if _, ok := c.GetKind().(*metav1.Command_DeleteRepository); ok {
		if t.fetching() && (!isCached(t.repository(repository)) || t.repository(repository).GetManifests() > 0) {
			return conflict(metav1.Noun_NOUN_PROXY, "repository %s: was not emptied by cache eviction", clip(repository))
		}
		if t.fetching() && t.system.GetVersion() >= version12 && t.wasCached(t.life(repository)) {
			return conflict(metav1.Noun_NOUN_PROXY, "repository %s: has images in the trash", clip(repository))
		}
		return nil
	}
	if repository == "" || t.system.GetVersion() < version8 {
		return nil
	}
	row := t.repository(repository)
	var p *metav1.Proxy
	if row == nil || isCached(row) {
		p = t.proxyOf(repository)
	}
	switch {
	case t.fetching() && p == nil:
		return conflict(metav1.Noun_NOUN_PROXY, "repository %s: is not a pull-through cache", clip(repository))
	case t.fetching(), isCached(row) && t.continuesRestore(c, row), t.undoesCacheDeletion(c, repository):
		return nil
	case p != nil:
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY,
			"%s is in the pull-through cache %s, which does not accept pushes: push to its upstream, or to a repository outside the cache",
			clip(repository), p.GetRepositories())
	case isCached(row):
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY,
			"%s holds cached images, and does not accept pushes: delete the repository first", clip(repository))
	}
	return nil
}

// continuesRestore reports whether a command continues or repeats the restore of a deleted repository.
func (t *change) continuesRestore(c *metav1.Command, row *metav1.Repository) bool {
	if t.system.GetVersion() < version11 {
		return false
	}
	return row.GetRestoring() || c.GetRestoreRepository().GetDone()
}

// checkProxyAllows rejects a mount or promotion from a cached repository that its proxy no longer allows, or of
// content that has not reached its minimum age, so that the content cannot be read through another repository.
func (t *change) checkProxyAllows(c *metav1.Command) error {
	source := cmp.Or(c.GetMountBlob().GetFrom(), c.GetPromoteContent().GetFrom())
	if source == "" || t.system.GetVersion() < version8 {
		return nil
	}
	from, err := t.proxied(source)
	if from != nil {
		a := t.ages(source)
		if err = a.checkManifests(c.GetPromoteContent().GetManifests()); c.GetMountBlob() != nil {
			err = a.checkLayer(Digest(c.GetMountBlob().GetDigest()))
		}
	}
	if err != nil && c.GetMountBlob() != nil { // the client then falls back to an upload
		return unknown(metav1.Noun_NOUN_BLOB, "%v", err)
	}
	return err
}

// CheckProxy validates a proxy's configuration, independently of the state.
func CheckProxy(p *metav1.Proxy) error {
	if err := checkProxyFields(p); err != nil {
		return invalid(metav1.Noun_NOUN_PROXY, "%w", err)
	}
	return nil
}

func checkProxyFields(p *metav1.Proxy) error {
	pattern := p.GetRepositories()
	prefix, ok := strings.CutSuffix(pattern, "/**")
	if pattern != policy.Everything && (!ok || ParseRepository(prefix) != nil || len(pattern) > maxName) {
		return field.Prefixf("repositories", "repositories of a cache: ",
			"got %q, expected all below a prefix, such as hub/**, or **", clip(pattern))
	}
	if p.GetUpstream() != "" && ParseRepository(p.GetUpstream()) != nil {
		return field.Errorf("upstream",
			"got %q, expected a prefix of the upstream's repository names, such as library", clip(p.GetUpstream()))
	}
	if n := len(p.GetAllow()); n == 0 || n > maxProxyEntries {
		return field.Errorf("allow",
			"got %d patterns, expected 1 to %d patterns of upstream repositories that may be fetched; ** allows all",
			n, maxProxyEntries)
	}
	for _, allowed := range p.GetAllow() {
		if err := policy.CheckPattern(allowed); err != nil {
			return field.Errorf("allow", "%v", err)
		}
	}
	if n := len(p.GetNamespaces()); n > maxProxyEntries {
		return field.Errorf("namespaces", "got %d, at most %d are accepted", n, maxProxyEntries)
	}
	for _, ns := range p.GetNamespaces() {
		if len(ns) > maxName || !registryHost.MatchString(ns) {
			return field.Errorf("namespaces",
				"got %q, expected a registry host in lower case, such as docker.io or registry.example.com:5000",
				clip(ns))
		}
	}
	switch times := []int64{p.GetFresh(), p.GetStale(), p.GetKeep()}; {
	case slices.Min(times) < 0 || slices.Max(times) > MaxProxyTime:
		return fmt.Errorf("tag TTL, max stale and keep: expected durations from 0 to %s", units.Duration(MaxProxyTime))
	case p.GetStale() > 0 && p.GetStale() < p.GetFresh():
		return field.Prefixf("stale", "max stale: ",
			"got %s, expected 0 or at least the tag TTL, %s: both count from the upstream's last response",
			units.Duration(p.GetStale()), units.Duration(p.GetFresh()))
	case p.GetMinAge() < 0 || p.GetMinAge() > maxMinAge:
		return field.Prefixf("min_age", "minimum age: ", "expected a duration from 0 to %s", units.Duration(maxMinAge))
	case p.GetSize() < 0 || p.GetSize() > maxLimit:
		return field.Errorf("size", "expected bytes from 0, which is no limit, to 2^60")
	}
	return nil
}

// proxies implements the commands that create, change and delete proxies.
type proxies struct{ tx *change }

func (t proxies) set(c *metav1.SetProxy) (*metav1.Result, error) {
	if err := CheckProxy(c.GetProxy()); err != nil {
		return nil, err
	}
	p := proto.CloneOf(c.GetProxy())
	if p.GetMinAge() > 0 || p.GetKeepRemovedTags() { // proposers try the command first, so an older node never gets it
		if err := needsVersion(version10, t.tx.system); err != nil {
			return nil, err
		}
	}
	old := t.tx.proxyAt(proxyPrefix(p.GetRepositories()))
	switch current := old.GetSet().GetIndex(); {
	case c.GetRevision() == 0 && old != nil:
		return nil, conflict(metav1.Noun_NOUN_PROXY,
			"cache %s: already exists: change it with `pontoon cache update '%[1]s'` and the flags to change", p.GetRepositories())
	case c.GetRevision() != current:
		return nil, conflict(metav1.Noun_NOUN_PROXY, "cache %s: was changed or deleted concurrently: try again", p.GetRepositories())
	}
	if err := cmp.Or(t.mayChange(old, p), t.tx.mayChangeProxyAt(p.GetRepositories())); err != nil {
		return nil, err
	}
	if old == nil {
		if err := t.checkNew(p.GetRepositories()); err != nil {
			return nil, err
		}
	}
	t.deleteRows(old)
	for _, ns := range p.GetNamespaces() {
		other := &metav1.ProxyNamespace{}
		if t.tx.read(nameKey(nil, rangeNamespace, ns), other) && other.GetRepositories() != p.GetRepositories() {
			return nil, conflict(metav1.Noun_NOUN_PROXY, "namespace %s: is already used by the cache %s", ns, other.GetRepositories())
		}
		t.tx.put(nameKey(nil, rangeNamespace, ns), &metav1.ProxyNamespace{Repositories: p.GetRepositories()})
	}
	if p.GetRemote() != "" {
		t.tx.useRemote(p.GetRemote(), "proxy "+p.GetRepositories())
	}
	if err := t.recordControl(old, p); err != nil {
		return nil, err
	}
	p.Set = t.tx.stamp()
	t.tx.put(nameKey(nil, rangeProxy, proxyPrefix(p.GetRepositories())), p)
	subject := fmt.Sprintf("remote=%s upstream=%s allow=%s ns=%s",
		p.GetRemote(), p.GetUpstream(), strings.Join(p.GetAllow(), ","), strings.Join(p.GetNamespaces(), ","))
	if p.GetMinAge() > 0 || old.GetMinAge() > 0 {
		subject += " min-age=" + units.Duration(p.GetMinAge())
	}
	if p.GetKeepRemovedTags() {
		subject += " keep-removed-tags"
	}
	if c.GetTakeOver() && t.tx.system.GetVersion() >= version12 {
		if err := t.takeOver(p); err != nil {
			return nil, err
		}
		subject += " take-over"
	}
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_SET_PROXY, Repository: p.GetRepositories(), Subject: subject})
	return nil, nil
}

// mayChange authorizes the changes that need more than an admin of the proxy's pattern. Either proxy may be nil.
func (t proxies) mayChange(old, p *metav1.Proxy) error {
	switch {
	case old != nil && old.GetRemote() == "" && !t.tx.fetching():
		return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_PROXY,
			"cache %s: is defined in the proxy section of the configuration file: change it there", old.GetRepositories())
	case p != nil && p.GetRemote() == "" && !t.tx.fetching():
		return invalid(metav1.Noun_NOUN_PROXY, "cache %s: expected the name of a remote: see `pontoon remote list`", p.GetRepositories())
	case !slices.Equal(old.GetNamespaces(), p.GetNamespaces()) && !t.tx.rights.Allows(policy.Administer, policy.Everything):
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY,
			"only an admin of ** can add or remove a namespace, because it affects the pulls of all hosts")
	case p.GetRemote() == "":
		return nil
	}
	project, _, _ := strings.Cut(proxyPrefix(p.GetRepositories()), "/")
	return t.tx.mayUseRemote(p.GetRemote(), project)
}

// checkNew rejects a new proxy that would exceed the limits or cover a reserved name.
func (t proxies) checkNew(pattern string) error {
	project, _, _ := strings.Cut(pattern, "/")
	isFull := t.tx.buf.isFull(rangeProxy, maxProxies, func() int { return len(t.tx.proxiesUnder("")) })
	if isFull || len(t.tx.proxiesUnder(project+"/")) >= maxProjectProxies {
		return tooLarge(metav1.Noun_NOUN_PROXY,
			"a project may have %d caches, and the cluster %d: delete one", maxProjectProxies, maxProxies)
	}
	shared := []nameHolder{heldByCache, heldByFetched}
	if !t.tx.tracksRenames() {
		shared = append(shared, heldByAlias)
	}
	if name, holder := t.tx.holderUnder(proxyPrefix(pattern), shared...); holder != "" {
		return conflict(metav1.Noun_NOUN_PROXY, "%s includes %s, which %s: give the cache its own prefix", pattern, name, holder)
	}
	return nil
}

// deleteRows deletes the rows of a proxy, which may be nil.
func (t proxies) deleteRows(p *metav1.Proxy) {
	if p == nil {
		return
	}
	for _, ns := range p.GetNamespaces() {
		t.tx.del(nameKey(nil, rangeNamespace, ns))
	}
	if p.GetRemote() != "" {
		t.tx.releaseRemote(p.GetRemote(), "proxy "+p.GetRepositories())
	}
	t.tx.del(nameKey(nil, rangeProxy, proxyPrefix(p.GetRepositories())))
}

func (t proxies) remove(c *metav1.RemoveProxy) (*metav1.Result, error) {
	old := t.tx.proxyAt(proxyPrefix(c.GetRepositories()))
	if old == nil || old.GetRepositories() != c.GetRepositories() {
		return nil, unknown(metav1.Noun_NOUN_PROXY, "no cache has the pattern %q: see `pontoon cache list`", clip(c.GetRepositories()))
	}
	if err := cmp.Or(t.mayChange(old, nil), t.tx.mayChangeProxyAt(old.GetRepositories())); err != nil {
		return nil, err
	}
	t.deleteRows(old)
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_REMOVE_PROXY, Repository: old.GetRepositories()})
	return nil, nil
}

// followUpstream moves or deletes a cached tag to match the upstream. An unchanged tag gets no event and no history
// entry.
func (t *txn) followUpstream(c *metav1.FollowTag) (*metav1.Result, error) {
	repository, tag, d := c.GetRepository(), c.GetTag(), Digest(c.GetDigest())
	if err := cmp.Or(t.checkWritable(repository), checkName(metav1.Noun_NOUN_TAG, "tag", tag)); err != nil {
		return nil, err
	}
	row := t.tag(repository, tag)
	current := Digest(row.GetDigest())
	if current == d {
		if row != nil {
			row.Confirmed = t.wall
			t.put(tagKey(nil, repository, tag), row)
			t.advanceUpstreamTag(repository, tag, d)
		}
		return nil, nil
	}
	if err := t.checkCondition(repository, tag, &metav1.TagCondition{Absent: len(c.GetBefore()) == 0, Digest: c.GetBefore()}); err != nil {
		return nil, err
	}
	if d == "" {
		t.cause = &metav1.Cause{Ending: metav1.Ending_ENDING_DELETED}
		return nil, t.dropTag(repository, tag, current)
	}
	if _, err := UnpackDigest(c.GetDigest()); err != nil {
		return nil, err
	}
	if t.manifest(repository, d) == nil {
		return nil, noManifest(repository, d)
	}
	if SubjectOfTag(tag) == "" {
		if a := t.ages(repository); a.remaining(d) > 0 {
			return nil, a.denial(d)
		}
		t.markAdmitted(repository, d) // a tag's digest stays pullable if the minimum age is raised or turned on again
	}
	if err := t.setTag(repository, tag, d); err != nil {
		return nil, err
	}
	if c.GetConfirmed() != 0 && t.system.GetVersion() >= version10 {
		row = t.tag(repository, tag)
		row.Confirmed = c.GetConfirmed()
		t.put(tagKey(nil, repository, tag), row)
	}
	t.advanceUpstreamTag(repository, tag, d)
	return nil, nil
}
