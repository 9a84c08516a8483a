package cluster

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cluster/gossip"
)

// describeFailure explains why a member did not respond. It matches error texts, because gRPC does not preserve the
// causes, not even those that our own handshake returns to it.
func (h *memberHealth) describeFailure(id string, err error) string {
	at, known := h.peers.resolve(id)
	if !known {
		return "its address is not known"
	}
	text := err.Error()
	for _, reason := range []struct{ part, text string }{
		{"certificate has expired", "%s has a certificate that has expired or is not yet valid: check cluster.tls and the clocks"},
		{"certificate", "%s has a different cluster secret or CA (cluster.secretfile, cluster.tls)"},
		{"identify peer", "%s now belongs to another node, or presents another node's certificate"},
		{"connection refused", "%s refuses connections: the node is down, or a firewall blocks it"},
		{"no route", "%s cannot be reached from here"},
		{"unreachable", "%s cannot be reached from here"},
	} {
		if strings.Contains(text, reason.part) {
			return fmt.Sprintf(reason.text, at)
		}
	}
	if code := status.Code(err); code == codes.DeadlineExceeded || code == codes.Unavailable {
		return fmt.Sprintf("no response from %s", at)
	}
	return fmt.Sprintf("%s returned an error: %s", at, status.Convert(err).Message())
}

// explainAbsences sets the Problem of unreachable members from gossip, where gossip has a more specific reason. It
// returns descriptions of the other absent nodes.
func explainAbsences(members []Member, absent []gossip.Absence) (missing []string) {
	for _, a := range absent {
		i := slices.IndexFunc(members, func(m Member) bool {
			at, err := netip.ParseAddrPort(m.GetGossipAddress())
			return err == nil && at == a.At && !m.Reachable
		})
		switch {
		case i < 0:
			missing = append(missing, a.String())
		case a.Refused():
			members[i].Problem = a.String()
		}
	}
	return missing
}
