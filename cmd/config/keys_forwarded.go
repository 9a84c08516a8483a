package config

import "slices"

// checkProxies adds a notice for each trusted HTTP proxy whose X-Forwarded-For header would be ignored.
func (c *Config) checkProxies(p *parser) {
	const key = "http.forwarded.trusted"
	balancers, _ := prefixes("", c.HTTP.ProxyProtocol) // invalid ranges were reported when the keys were parsed
	proxies, _ := prefixes("", c.HTTP.Forwarded)
	for _, proxy := range proxies {
		if i := slices.IndexFunc(balancers, proxy.Overlaps); i >= 0 {
			p.notice(p.source[key], key,
				"%s overlaps %s of http.proxyprotocol.trusted: an address in both is treated as a TCP load balancer, "+
					"so its X-Forwarded-For header is ignored", proxy, balancers[i])
		}
	}
}
