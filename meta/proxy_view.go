package meta

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Proxies reads pull-through caches. It is valid until its View is closed.
type Proxies struct{ v *View }

// Proxies returns the pull-through caches of the view.
func (v *View) Proxies() Proxies { return Proxies{v} }

// Proxied is a repository that a proxy fills. It may outlive the View.
type Proxied struct {
	Proxy *metav1.Proxy
	// Repository is the name in this registry, and Upstream the name in the upstream registry.
	Repository, Upstream string
}

// Possible returns KIND_UNSUPPORTED until the cluster version supports proxies.
func (p Proxies) Possible() error { return needsVersion(version8, p.v.system) }

// All returns all proxies, sorted by prefix.
func (p Proxies) All() ([]*metav1.Proxy, error) { return p.v.proxiesUnder(""), p.v.err }

// Of returns the proxy and upstream name of a repository, or nil if no proxy fills it. It returns KIND_DENIED if the
// proxy may not fetch the repository, even if it did so earlier.
func (p Proxies) Of(repository string) (*Proxied, error) {
	from, err := p.v.proxied(repository)
	return from, cmp.Or(p.v.err, err)
}

func (r *rows) proxied(repository string) (*Proxied, error) {
	if row := r.repository(repository); row != nil && !isCached(row) {
		return nil, nil
	}
	proxy := r.proxyOf(repository)
	if proxy == nil {
		return nil, nil
	}
	name := repository[len(proxyPrefix(proxy.GetRepositories())):]
	if proxy.GetUpstream() != "" {
		name = proxy.GetUpstream() + "/" + name
	}
	if !policy.Covers(proxy.GetAllow(), name) {
		return nil, Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY,
			"the pull-through cache %s is not allowed to fetch %s: its admin can add it to the allowed patterns, "+
				"which `pontoon cache list` shows",
			proxy.GetRepositories(), name)
	}
	return &Proxied{proxy, repository, name}, nil
}

// Named returns the local repository for a client that requests name from this registry as a mirror of the registry ns. A
// name that already has the proxy's prefix is unchanged, because containerd can be configured to add the prefix.
//
// A proxy for ** would fetch any name. If it has namespaces, any other ns is therefore KIND_UNKNOWN: an image of another
// registry must not come from this upstream.
func (p Proxies) Named(ns, name string) (string, error) {
	ns = strings.ToLower(ns)
	if len(ns) <= maxName && !hasNUL(ns) {
		if row := lookup[metav1.ProxyNamespace](&p.v.rows, nameKey(p.v.key[:0], rangeNamespace, ns)); row != nil {
			prefix := proxyPrefix(row.GetRepositories())
			name = prefix + strings.TrimPrefix(name, prefix)
			return name, ParseRepository(name)
		}
	}
	if proxy := p.v.proxyOf(name); proxy.GetRepositories() == policy.Everything && len(proxy.GetNamespaces()) > 0 {
		return "", unknown(metav1.Noun_NOUN_REPOSITORY, "no pull-through cache is configured for the registry %q", clip(ns))
	}
	return name, p.v.err
}

// Each calls fn for each repository that a proxy has filled, until fn returns false.
func (p Proxies) Each(proxy *metav1.Proxy, fn func(name string, row *metav1.Repository) bool) error {
	prefix := proxyPrefix(proxy.GetRepositories())
	within := p.v.proxiesUnder(prefix)
	p.v.repositoriesUnder(prefix, func(name string, row *metav1.Repository) bool {
		others := slices.ContainsFunc(within, func(other *metav1.Proxy) bool {
			longer := proxyPrefix(other.GetRepositories())
			return longer != prefix && strings.HasPrefix(name, longer)
		})
		return others || row.GetDeleting() || !isCached(row) || fn(name, row)
	})
	return p.v.err
}

// Sibling returns a repository of the same proxy that has a layer, and the layer's row, or KIND_UNKNOWN. Other
// repositories are not considered, because any upstream can claim to have a digest.
func (p Proxies) Sibling(of *Proxied, d Digest) (string, *metav1.Blob, error) {
	if row, err := p.v.Layer(of.Repository, d); KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return of.Repository, row, err
	}
	name, err := p.v.MountSource(d, func(repository string) bool {
		other, _ := p.Of(repository) // a denial means no; a store error is kept in rows.err
		return other != nil && other.Proxy.GetRepositories() == of.Proxy.GetRepositories()
	})
	return name, p.v.blob(d), cmp.Or(p.v.err, err)
}

// Confirmed returns when the upstream last confirmed a cached tag's digest, in Unix nanoseconds of the leader's clock.
func Confirmed(row *metav1.Tag) int64 {
	return cmp.Or(row.GetConfirmed(), row.GetPushed().GetWallTime())
}

// BlocksRestore reports whether a former value of a tag cannot be restored, because it would mix fetched and pushed
// content (META-16), or undo a change of a cache's upstream.
func (p Proxies) BlocksRestore(value Value) bool {
	if p.v.restoresToCache(p.v.system, value.Life) {
		return value.Tag != "" && !p.v.isLastCached(value.Life, value.Tag, Digest(value.GetDigest()))
	}
	if row := p.v.repository(value.Repository); row != nil {
		return isCached(row) || p.v.held(value.Life, Digest(value.GetDigest())).GetFetched()
	}
	return p.v.proxyOf(value.Repository) != nil
}
