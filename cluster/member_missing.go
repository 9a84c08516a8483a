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

// silence puts into words why a member did not answer; gRPC has texts only.
func (h *health) silence(id string, err error) string {
	at, known := h.peers.resolve(id)
	if !known {
		return "its address is not known"
	}
	text := err.Error()
	for _, why := range []struct{ part, text string }{
		{"certificate", "%s has a different cluster secret or CA (cluster.secretfile, cluster.tls)"},
		{"identify peer", "%s now belongs to another node, or presents another node's certificate"},
		{"connection refused", "%s refuses connections: the node is down, or a firewall blocks it"},
		{"no route", "%s cannot be reached from here"},
		{"unreachable", "%s cannot be reached from here"},
	} {
		if strings.Contains(text, why.part) {
			return fmt.Sprintf(why.text, at)
		}
	}
	if code := status.Code(err); code == codes.DeadlineExceeded || code == codes.Unavailable {
		return fmt.Sprintf("no response from %s", at)
	}
	return fmt.Sprintf("%s returned an error: %s", at, status.Convert(err).Message())
}

// explain gives members that do not answer the reason that gossip knows, where that says more, and answers who is missing besides.
func explain(members []Member, absent []gossip.Absence) (missing []string) {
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
