package grant

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// The HTTP routes that carry grants.
const (
	// RedirectHeader is the request header with which a container runtime asks for redirects to its agent. Its value is
	// ID@ADDRESS, where the address is a loopback IP address and a port.
	RedirectHeader = "Pontoon-Agent"
	// LayerPath is where a container runtime gets a layer from its agent. The ticket is in the query parameter TicketParameter.
	LayerPath       = "/layer"
	TicketParameter = "token"

	// StripePath is where an agent gets a stripe from a node or a peer. The query parameter FirstParameter is the index of the first
	// chunk. A node requires the credential as the bearer token, and the ticket in TicketHeader. A peer requires the pass as the
	// bearer token.
	StripePath     = "/pontoon.agent.v1.Stripe"
	FirstParameter = "first"
	TicketHeader   = "Pontoon-Ticket"
	// BothParameter replaces FirstParameter to get both stripes from a node in one response. Older nodes respond with status 400.
	BothParameter = "both"

	// Registry is the value of Stripe.source while an agent downloads from a node.
	Registry = "registry"
)

// FormatRedirectHeader returns the value of RedirectHeader for an agent.
func FormatRedirectHeader(id string, local netip.AddrPort) string { return id + "@" + local.String() }

// ParseRedirectHeader parses the value of RedirectHeader. It accepts only loopback addresses, so that the registry is not an
// open redirector.
func ParseRedirectHeader(value string) (id string, local netip.AddrPort, ok bool) {
	id, address, _ := strings.Cut(value, "@")
	local, err := netip.ParseAddrPort(address)
	return id, local, err == nil && IsAgentID(id) && local.Addr().IsLoopback() && local.Addr().Zone() == "" && local.Port() != 0
}

// ParseFirst parses the value of FirstParameter or BothParameter.
func (l Layer) ParseFirst(value string) (int64, error) {
	i, err := strconv.ParseInt(value, 10, 64)
	if err != nil || i < 0 || i >= l.Chunks() {
		return 0, fmt.Errorf("%s: expected a chunk index below %d", FirstParameter, l.Chunks())
	}
	return i, nil
}
