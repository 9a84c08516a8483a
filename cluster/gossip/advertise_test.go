package gossip

import (
	"net/netip"
	"strings"
	"testing"
)

func addrsOf(text string) (addrs []netip.Addr) {
	for _, a := range strings.Fields(text) {
		addrs = append(addrs, netip.MustParseAddr(a))
	}
	return addrs
}

// TestAdvertiseAddressIsChosenFromJoinList writes each join entry as "port addresses < local source addresses of the
// routes to them".
func TestAdvertiseAddressIsChosenFromJoinList(t *testing.T) {
	t.Parallel()
	const (
		eth, bridge, loop = "192.0.2.11", "172.17.0.1", "127.0.0.1"
		others            = "7946 192.0.2.12 < 192.0.2.11|7946 192.0.2.13 < 192.0.2.11"
	)
	for name, c := range map[string]struct {
		own, join, port string
		want, how       string // empty: no suitable address
		warns           bool
	}{
		"itself among others":                {own: loop + " " + bridge + " " + eth, join: "7946 192.0.2.11 < 192.0.2.11|" + others, want: eth, how: "is listed in"},
		"last in the list":                   {own: bridge + " " + eth, join: others + "|7946 192.0.2.11 < 192.0.2.11", want: eth, how: "is listed in"},
		"not in the list":                    {own: bridge + " " + eth, join: others, want: eth, how: "the route"},
		"a second address of an interface":   {own: "192.0.2.10 192.0.2.11", join: "7946 192.0.2.11 < 192.0.2.10|" + others, want: eth, how: "is listed in"},
		"IPv6":                               {own: "::1 fe80::1 2001:db8::1", join: "7946 2001:db8::2 < 2001:db8::1|7946 2001:db8::1 < 2001:db8::1", want: "2001:db8::1", how: "is listed in"},
		"both families":                      {own: "2001:db8::1 " + eth, join: "7946 192.0.2.11 2001:db8::1 < 192.0.2.11 2001:db8::1|" + others, want: eth, how: "is listed in"},
		"its name is loopback to itself":     {own: loop + " " + eth, join: "7946 127.0.1.1 < 127.0.0.1|" + others, want: eth, how: "the route"},
		"three on loopback":                  {own: loop, join: "7001 127.0.0.1 < 127.0.0.1|7002 127.0.0.1 < 127.0.0.1|7003 127.0.0.1 < 127.0.0.1", port: "7002", want: loop, how: "is listed in"},
		"three with addresses of loopback":   {own: loop, join: "7001 127.0.0.1 < 127.0.0.1|7002 127.0.0.2 < 127.0.0.1|7003 127.0.0.3 < 127.0.0.1", port: "7002", want: "127.0.0.2", how: "is listed in"},
		"two of one host, by port":           {own: eth + " 198.51.100.1", join: "7946 192.0.2.11 < 192.0.2.11|7956 198.51.100.1 < 198.51.100.1", port: "7956", want: "198.51.100.1", how: "is listed in"},
		"two of one host, and no port":       {own: eth + " 198.51.100.1", join: "7001 192.0.2.11 < 192.0.2.11|7002 198.51.100.1 < 198.51.100.1", want: eth, how: "is listed in", warns: true},
		"link-local because it is said":      {own: "169.254.7.1", join: "7946 169.254.7.1 < 169.254.7.1|7946 169.254.7.2 < 169.254.7.1", want: "169.254.7.1", how: "is listed in"},
		"link-local as long as DHCP is away": {own: loop + " 169.254.7.1", join: "7946 192.0.2.12 < 169.254.7.1"},
		"no interface is up":                 {own: loop, join: "7946 192.0.2.11 <|7946 192.0.2.12 <"},
		"no name is known":                   {own: loop + " " + eth, join: "7946 <|7946 <"},
		"only itself is known, as loopback":  {own: loop + " " + eth, join: "7946 127.0.1.1 < 127.0.0.1|7946 <"},
		"nobody may ask for the interfaces":  {join: "7946 192.0.2.12 < 192.0.2.11", want: eth, how: "the route"},
	} {
		var resolved []resolvedEntry
		for entry := range strings.SplitSeq(c.join, "|") {
			entryAddress, from, _ := strings.Cut(entry, "<")
			port, addrs, _ := strings.Cut(entryAddress, " ")
			_, n, err := splitJoin("x:" + port)
			if err != nil {
				t.Fatal(err)
			}
			resolved = append(resolved, resolvedEntry{entry: addrs, port: n, addrs: addrsOf(addrs), sources: addrsOf(from)})
		}
		if c.port == "" {
			c.port = "7946"
		}
		f, ok := chooseAddress(resolved, addrsOf(c.own), c.port)
		if ok != (c.want != "") || f.At != c.want || !strings.Contains(f.How, c.how) || (f.Warning != "") != c.warns {
			t.Errorf("%s: got %+v, %v; want %q because of %q, warned: %v", name, f, ok, c.want, c.how, c.warns)
		}
	}
}
