package meta

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Proxies reads what the state knows of them. It is valid as long as its View.
type Proxies struct{ v *View }

// Proxies answers that part of the View.
func (v *View) Proxies() Proxies { return Proxies{v} }

// Proxied is a repository that a proxy fills. It may be kept.
type Proxied struct {
	Proxy *metav1.Proxy
	// Repository is its name here, Upstream the one there.
	Repository, Upstream string
}

// Possible refuses as KIND_UNSUPPORTED while the cluster's version has none.
func (p Proxies) Possible() error { return needsVersion(versionOfRemotes, p.v.system) }

// All answers them by prefix.
func (p Proxies) All() ([]*metav1.Proxy, error) { return p.v.proxiesUnder(""), p.v.err }

// Of answers what fills a repository, nil if nothing does. One that its proxy may not fetch is KIND_DENIED, also if it did so earlier.
func (p Proxies) Of(repository string) (*Proxied, error) {
	from, err := p.v.proxied(repository)
	return from, cmp.Or(p.v.err, err)
}

func (r *rows) proxied(repository string) (*Proxied, error) {
	if row := r.repository(repository); row != nil && !fetched(row) {
		return nil, nil
	}
	proxy := r.proxyOf(repository)
	if proxy == nil {
		return nil, nil
	}
	name := repository[len(prefixOf(proxy.GetRepositories())):]
	if proxy.GetUpstream() != "" {
		name = proxy.GetUpstream() + "/" + name
	}
	if !policy.Covers(proxy.GetAllow(), name) {
		return nil, Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY,
			"the pull-through cache %s is not allowed to fetch %s: its admin can add it to --allow, which `pontoon proxy list` shows", proxy.GetRepositories(), name)
	}
	return &Proxied{proxy, repository, name}, nil
}

// Named answers the repository that a client means which asks for name in the place of the registry ns. A name that lies below the
// prefix already stays as it is, since containerd can be told to put that before it. The proxy of ** would fetch any name, so if it
// has namespaces it is KIND_UNKNOWN to all others: an image of another registry must not come from this upstream.
func (p Proxies) Named(ns, name string) (string, error) {
	if ns = strings.ToLower(ns); len(ns) <= maxName && !hasNUL(ns) {
		if row := lookup[metav1.ProxyNamespace](&p.v.rows, nameKey(p.v.key[:0], rangeNamespace, ns)); row != nil {
			prefix := prefixOf(row.GetRepositories())
			name = prefix + strings.TrimPrefix(name, prefix)
			return name, ParseRepository(name)
		}
	}
	if proxy := p.v.proxyOf(name); proxy.GetRepositories() == policy.Everything && len(proxy.GetNamespaces()) > 0 {
		return "", unknown(metav1.Noun_NOUN_REPOSITORY, "no pull-through cache is configured for the registry %q", clip(ns))
	}
	return name, p.v.err
}

// Each calls fn with the repositories that a proxy has filled, until it answers false.
func (p Proxies) Each(proxy *metav1.Proxy, fn func(name string, row *metav1.Repository) bool) error {
	prefix := prefixOf(proxy.GetRepositories())
	within := p.v.proxiesUnder(prefix)
	p.v.repositoriesUnder(prefix, func(name string, row *metav1.Repository) bool {
		others := slices.ContainsFunc(within, func(other *metav1.Proxy) bool {
			longer := prefixOf(other.GetRepositories())
			return longer != prefix && strings.HasPrefix(name, longer)
		})
		return others || row.GetDeleting() || !fetched(row) || fn(name, row)
	})
	return p.v.err
}

// Sibling answers a repository of the same proxy that has a layer, and where that is; KIND_UNKNOWN if there is none. What others
// have does not count: any upstream can claim to have a digest.
func (p Proxies) Sibling(of *Proxied, d Digest) (string, *metav1.Blob, error) {
	if row, err := p.v.Layer(of.Repository, d); KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return of.Repository, row, err
	}
	name, err := p.v.MountSource(d, func(repository string) bool {
		other, _ := p.Of(repository) // a refusal is a no, and the store's error sticks
		return other != nil && other.Proxy.GetRepositories() == of.Proxy.GetRepositories()
	})
	return name, p.v.blob(d), cmp.Or(p.v.err, err)
}

// Confirmed is when the upstream last said what a fetched tag names, in Unix nanoseconds of the leader's clock.
func Confirmed(row *metav1.Tag) int64 {
	return cmp.Or(row.GetConfirmed(), row.GetPushed().GetWallTime())
}
