package config

import (
	"cmp"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ProxyConfig holds the proxy section: distribution's pull-through cache settings and Pontoon's additions.
type ProxyConfig struct {
	// RemoteURL is empty if no pull-through cache is configured.
	RemoteURL, Username, Password string
	// Command is a Docker credential helper. Its credentials are reused for Lifetime.
	Command  string
	Lifetime time.Duration

	repositories      string
	allow, namespaces []string
	ttl, fresh, stale time.Duration
	size              int64
	minAge            time.Duration
	keepRemovedTags   bool
}

func proxyKeys(c *Config) []key {
	const longest = time.Duration(meta.MaxProxyTime)
	p := &c.Proxy
	return []key{
		{
			path:   "proxy.remoteurl",
			into:   text{&p.RemoteURL, nil},
			secret: true,
			doc: "URL of the upstream registry of a pull-through cache, as in distribution. " +
				"To create more caches, use `pontoon cache create`.",
		},
		{path: "proxy.username", into: text{&p.Username, nil}, doc: "User name for the upstream registry."},
		{path: "proxy.password", into: text{&p.Password, nil}, secret: true, doc: "Password for the upstream registry."},
		{path: "proxy.exec.command", into: text{&p.Command, nil},
			doc: "Docker credential helper that supplies the upstream credentials, instead of username and password."},
		{path: "proxy.exec.lifetime", into: duration{&p.Lifetime, -longest, longest},
			doc: "How long the credentials from the helper are reused. 0 means for one login, and a negative value means forever."},
		{
			path: "proxy.ttl",
			into: duration{&p.ttl, 0, longest},
			def:  "168h",
			doc:  "How long a cached image is kept after its last pull. 0 means forever.",
		},
		{path: "proxy.repositories", into: text{&p.repositories, nil}, def: policy.Everything,
			doc: "Local repositories that belong to the cache and reject pushes: all, or those under a prefix, such as `hub/**`."},
		{path: "proxy.allow", into: list{&p.allow, nil}, restricts: true,
			doc: "Patterns of the upstream repositories that can be fetched. Default: all."},
		{path: "proxy.namespaces", into: list{&p.namespaces, nil},
			doc: "Registries for which containerd uses this cache as a mirror, such as docker.io."},
		{path: "proxy.tagttl", formerly: "proxy.fresh", into: duration{&p.fresh, 0, longest}, def: "0s",
			doc: "How long a cached tag is served before it is checked against the upstream again."},
		{
			path:     "proxy.maxstale",
			formerly: "proxy.stale",
			into:     duration{&p.stale, 0, longest},
			def:      "0s",
			doc: "How long after its last successful check a cached tag is served while the upstream fails. " +
				"0 means as long as it is cached.",
		},
		{path: "proxy.size", into: byteSize{&p.size, 0, 1 << 60}, def: "0",
			doc: "Total size of cached layers above which images are evicted. 0 means no limit."},
		{path: "proxy.minage", into: duration{&p.minAge, 0, longest}, def: "0s",
			doc: "How long a new upstream image must have been known here before it is served. 0 means no wait."},
		{
			path: "proxy.keepremovedtags",
			into: flag{&p.keepRemovedTags},
			def:  "false",
			doc:  "Keep serving a cached tag after the upstream has removed it.",
		},
	}
}

// ForProxy returns the pull-through cache that the settings describe, or nil if there is none.
func (c *Config) ForProxy() *metav1.Proxy {
	p := c.Proxy
	if p.RemoteURL == "" {
		return nil
	}
	if len(p.allow) == 0 {
		p.allow = []string{policy.Everything}
	}
	row := &metav1.Proxy{
		Repositories: p.repositories, Allow: p.allow, Fresh: int64(p.fresh), Stale: int64(p.stale), Keep: int64(p.ttl), Size: p.size,
		MinAge: int64(p.minAge), KeepRemovedTags: p.keepRemovedTags,
	}
	for _, ns := range p.namespaces {
		row.Namespaces = append(row.Namespaces, strings.ToLower(ns))
	}
	return row
}

func (c *Config) checkProxy(p *parser) {
	proxy := c.Proxy
	if proxy.RemoteURL == "" {
		return
	}
	if _, err := remote.ParseURL(proxy.RemoteURL); err != nil {
		p.problem("proxy.remoteurl", "%v", err)
	}
	if err := meta.CheckProxy(c.ForProxy()); err != nil {
		p.problem("proxy", "%v", err)
	}
	if proxy.Command == "" && (proxy.Username == "") != (proxy.Password == "") {
		p.problem("proxy.password", "expected both username and password, or neither")
	}
	if cmp.Or(proxy.Command, proxy.Username) != "" && len(proxy.allow) == 0 {
		p.notice(p.source["proxy.remoteurl"], "proxy.allow",
			"is not set, so anyone who can pull from the cache can read everything that its upstream credentials can read: "+
				"list the allowed repositories, or set ['**'] to allow all")
	}
}
