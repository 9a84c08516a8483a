package config

import "slices"

// checkProxies tells of HTTP proxies whose word would be ignored.
func (c *Config) checkProxies(k *keyring) {
	const key = "http.forwarded.trusted"
	balancers, _ := prefixes("", c.HTTP.ProxyProtocol) // their keys have named what is no range
	proxies, _ := prefixes("", c.HTTP.Forwarded)
	for _, proxy := range proxies {
		if i := slices.IndexFunc(balancers, proxy.Overlaps); i >= 0 {
			k.notice(k.source[key], key, "%s overlaps %s of http.proxyprotocol.trusted: an address in both is treated as a TCP load balancer, "+
				"so its X-Forwarded-For header is ignored", proxy, balancers[i])
		}
	}
}
