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

// ProxyConfig is distribution's section, with what a proxy has here besides.
type ProxyConfig struct {
	// RemoteURL is empty if there is no such proxy.
	RemoteURL, Username, Password string
	// Command prints a login, as docker's credential helpers do, which then holds for Lifetime.
	Command  string
	Lifetime time.Duration

	repositories      string
	allow, namespaces []string
	ttl, fresh, stale time.Duration
	size              int64
}

func proxyKeys(c *Config) []key {
	const longest = time.Duration(meta.MaxProxyTime)
	p := &c.Proxy
	return []key{
		{path: "proxy.remoteurl", into: text{&p.RemoteURL, nil}, secret: true, doc: "the registry from which missing images are fetched; `pontoon proxy add` makes further proxies"},
		{path: "proxy.username", into: text{&p.Username, nil}},
		{path: "proxy.password", into: text{&p.Password, nil}, secret: true},
		{path: "proxy.exec.command", into: text{&p.Command, nil}, doc: "a credential helper of docker, in the place of username and password"},
		{path: "proxy.exec.lifetime", into: span{&p.Lifetime, -longest, longest}, doc: "how long its answer holds; 0: for one login; below 0: for ever"},
		{path: "proxy.ttl", into: span{&p.ttl, 0, longest}, def: "168h", doc: "how long an image stays after its last pull; 0: for ever"},
		{path: "proxy.repositories", into: text{&p.repositories, nil}, def: policy.Everything, doc: "what is fetched and takes no pushes: all, or those below a prefix, such as hub/**"},
		{path: "proxy.allow", into: list{&p.allow, nil}, narrows: true, doc: "patterns of the upstream's repositories that may be fetched; default: all"},
		{path: "proxy.namespaces", into: list{&p.namespaces, nil}, doc: "the registries that it stands in for, as containerd names them: docker.io"},
		{path: "proxy.fresh", into: span{&p.fresh, 0, longest}, def: "0s", doc: "how long a confirmed tag is served without asking the upstream"},
		{path: "proxy.stale", into: span{&p.stale, 0, longest}, def: "0s", doc: "how long after that confirmation it is served while the upstream fails; 0: as long as it is here"},
		{path: "proxy.size", into: amount{&p.size, 0, 1 << 60}, def: "0", doc: "bytes of layers above which images are evicted; 0: no limit"},
	}
}

// ForProxy is the proxy that the settings describe, nil if there is none.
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
	}
	for _, ns := range p.namespaces {
		row.Namespaces = append(row.Namespaces, strings.ToLower(ns))
	}
	return row
}

func (c *Config) checkProxy(k *keyring) {
	p := c.Proxy
	if p.RemoteURL == "" {
		return
	}
	if _, err := remote.ParseURL(p.RemoteURL); err != nil {
		k.problem("proxy.remoteurl", "%v", err)
	}
	if err := meta.CheckProxy(c.ForProxy()); err != nil {
		k.problem("proxy", "%v", err)
	}
	if p.Command == "" && (p.Username == "") != (p.Password == "") {
		k.problem("proxy.password", "expected both username and password, or neither")
	}
	if cmp.Or(p.Command, p.Username) != "" && len(p.allow) == 0 {
		k.notice(k.source["proxy.remoteurl"], "proxy.allow", "is not set, so whoever may pull here reads all that the proxy's login may read upstream: "+
			"list those repositories, or say ['**']")
	}
}
