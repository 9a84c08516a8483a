package config

import (
	"net"
	"net/netip"
)

// listenNetwork validates http.net.
func listenNetwork(s string) string {
	if oneOf("tcp", "tcp4", "tcp6")(s) != "" {
		return "tcp, tcp4 or tcp6: to serve a Unix socket, put a proxy in front of the node"
	}
	return ""
}

// resolveNetwork ignores http.net if http.addr has the other IP version. That is not an error, because release 6340677
// starts with such a file and an upgraded node must start too.
func (c *Config) resolveNetwork(p *parser) {
	host, _, _ := net.SplitHostPort(c.HTTP.Addr) // validated by hostPort
	ip, err := netip.ParseAddr(host)
	if err != nil || c.HTTP.Net == "tcp" || ip.Unmap().Is4() == (c.HTTP.Net == "tcp4") {
		return
	}
	p.notice(p.source["http.net"], "http.net", "%s is ignored, because http.addr %s has the other IP version: change one of them",
		c.HTTP.Net, c.HTTP.Addr)
	c.HTTP.Net = "tcp"
}
