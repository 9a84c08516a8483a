package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type trustClient = adminv1connect.TrustServiceClient

var trustService = newService(adminv1connect.NewTrustServiceClient, connect.WithProtoJSON())

func newClusterTrust(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "trust", Short: "Show which secrets every node trusts, and the next safe step of a rotation",
		Long: "Show the cluster secrets (or, with cluster.tls, the certificate authorities) that each node trusts. Secrets are\n" +
			"shown as IDs that do not reveal them, and * marks the one that the node signs with. The output also shows how many\n" +
			"connections use each secret, when the node's certificate expires, and the next safe step of a rotation, including\n" +
			"how long registry tokens still need the old secret.",
		Example: "  pontoon cluster trust\n  pontoon cluster trust -o json | jq '.nodes[].secrets'",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, trustService, trustClient.GetTrust, &adminv1.GetTrustRequest{})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { a.writeTrust(w, res) })
		},
	}
}

func (a *app) writeTrust(w io.Writer, t *adminv1.GetTrustResponse) {
	var rows [][]string
	hasAuthorities := false
	for _, n := range t.GetNodes() {
		row := []string{
			n.GetId(),
			orDash(n.GetName()),
			formatTrustedKeys(n.GetSecrets()),
			orDash(n.GetCertificateName()),
			a.formatTime(n.GetCertificateExpires()),
		}
		if n.GetError() != "" {
			row[2] = "UNREACHABLE"
		}
		hasAuthorities = hasAuthorities || len(n.GetAuthorities()) > 0
		rows = append(rows, row)
	}
	a.writeTable(w, "MEMBER\tNAME\tSECRETS (*: SIGNS)\tCERTIFICATE FOR\tEXPIRES", rows)
	if hasAuthorities {
		rows = nil
		for _, n := range t.GetNodes() {
			rows = append(rows, []string{n.GetId(), orDash(n.GetName()), formatTrustedKeys(n.GetAuthorities())})
		}
		_, _ = fmt.Fprintln(w) // show returns write errors
		a.writeTable(w, "MEMBER\tNAME\tAUTHORITIES (*: SIGNS)", rows)
	}
	_, _ = fmt.Fprintf(w, "\nnext: %s\n", nextRotationStep("secret", t.GetNodes(), (*adminv1.NodeTrust).GetSecrets))
	if hasAuthorities {
		_, _ = fmt.Fprintf(w, "next for cluster.tls: %s\n",
			nextRotationStep("authority", t.GetNodes(), (*adminv1.NodeTrust).GetAuthorities))
	}
}

func formatTrustedKeys(keys []*adminv1.TrustedKey) string {
	var parts []string
	for _, k := range keys {
		text := k.GetId()
		if k.GetSigns() {
			text += "*"
		}
		parts = append(parts, fmt.Sprintf("%s (%d conn)", text, k.GetConnections()))
	}
	return orDash(strings.Join(parts, ", "))
}

// rotation is the state of a rotation of cluster secrets or certificate authorities. Its maps are keyed by the ID of a
// secret or authority. trustedBy, signsOn and missingOn list the nodes that trust it, sign with it, and do not have it.
type rotation struct {
	noun                          string
	nodes                         int
	order                         []string // IDs in order of first appearance
	trustedBy, signsOn, missingOn map[string][]string
	connections                   map[string]uint32
	unreachable                   []string
	// tokenNeeds holds, for each secret, the latest time until which a node's registry tokens need it. tokensConfirmed
	// records that some node knows of such tokens, rather than assuming that they exist.
	tokenNeeds      map[string]*adminv1.TokenNeed
	tokensConfirmed map[string]bool
	// staleEncrypted is the largest number of stored values that any node reports as encrypted with a secret that it does
	// not sign with.
	staleEncrypted uint32
}

func newRotation(noun string, nodes []*adminv1.NodeTrust, keys func(*adminv1.NodeTrust) []*adminv1.TrustedKey) rotation {
	r := rotation{
		noun:            noun,
		nodes:           len(nodes),
		trustedBy:       map[string][]string{},
		signsOn:         map[string][]string{},
		missingOn:       map[string][]string{},
		connections:     map[string]uint32{},
		tokenNeeds:      map[string]*adminv1.TokenNeed{},
		tokensConfirmed: map[string]bool{},
	}
	for _, n := range nodes {
		member := cmp.Or(n.GetName(), n.GetId())
		if n.GetError() != "" {
			r.unreachable = append(r.unreachable, member)
			continue
		}
		for _, k := range keys(n) {
			if r.trustedBy[k.GetId()] == nil {
				r.order = append(r.order, k.GetId())
			}
			r.trustedBy[k.GetId()] = append(r.trustedBy[k.GetId()], member)
			r.connections[k.GetId()] += k.GetConnections()
			r.addTokenNeed(k.GetId(), k.GetTokens())
			if k.GetSigns() {
				r.signsOn[k.GetId()] = append(r.signsOn[k.GetId()], member)
			} else {
				r.staleEncrypted = max(r.staleEncrypted, k.GetSealed())
			}
		}
	}
	for _, n := range nodes {
		member := cmp.Or(n.GetName(), n.GetId())
		for _, id := range r.order {
			if n.GetError() == "" && !containsKey(keys(n), id) {
				r.missingOn[id] = append(r.missingOn[id], member)
			}
		}
	}
	return r
}

// addTokenNeed records how long the registry tokens of one node need a secret.
func (r rotation) addTokenNeed(id string, n *adminv1.TokenNeed) {
	if n == nil {
		return
	}
	r.tokensConfirmed[id] = r.tokensConfirmed[id] || !n.GetAssumed()
	if n.GetUntil().AsTime().After(r.tokenNeeds[id].GetUntil().AsTime()) {
		r.tokenNeeds[id] = n
	}
}

func containsKey(keys []*adminv1.TrustedKey, id string) bool {
	return slices.ContainsFunc(keys, func(k *adminv1.TrustedKey) bool { return k.GetId() == id })
}

// nextRotationStep describes the next safe step of a rotation, which goes through these states:
//
//	{old} ─► {old, new} on all ─► {new, old} on all ─► no connection or token needs old ─► {new} on all
func nextRotationStep(noun string, nodes []*adminv1.NodeTrust, keys func(*adminv1.NodeTrust) []*adminv1.TrustedKey) string {
	r := newRotation(noun, nodes, keys)
	for _, id := range r.order { // report a broken rotation first
		if len(r.signsOn[id]) > 0 && len(r.missingOn[id]) > 0 {
			return fmt.Sprintf("%s signs on %s, but %s do not trust it and reject those nodes: add it there immediately",
				id, joinWithAnd(r.signsOn[id]), joinWithAnd(r.missingOn[id]))
		}
	}
	if len(r.unreachable) > 0 {
		return fmt.Sprintf("nothing yet: %s did not respond, so what they trust is unknown; a node without the signing %s is disconnected",
			joinWithAnd(r.unreachable), noun)
	}
	for _, id := range r.order {
		if len(r.missingOn[id]) > 0 {
			return fmt.Sprintf("%s is trusted by %s but not by %s, and no node signs with it: "+
				"to introduce it, add it there in second place; "+
				"to retire it, remove it from the other nodes", id, joinWithAnd(r.trustedBy[id]), joinWithAnd(r.missingOn[id]))
		}
	}
	switch {
	case len(r.order) == 0:
		return "no node reports what it trusts"
	case len(r.order) == 1:
		return fmt.Sprintf("no rotation is in progress: all %d nodes trust only %s. "+
			"To rotate, add a new %s on every node, after the one that signs",
			r.nodes, r.order[0], noun)
	case len(r.signsOn) > 1:
		var parts []string
		for _, id := range r.order {
			if len(r.signsOn[id]) > 0 {
				parts = append(parts, id+" signs on "+joinWithAnd(r.signsOn[id]))
			}
		}
		return strings.Join(parts, ", ") + ": all nodes trust both; make the new one sign on the remaining nodes"
	}
	if r.staleEncrypted > 0 {
		return fmt.Sprintf("wait: stored values (%d), such as password hashes, are encrypted with a secret that no node signs with. "+
			"The leader is encrypting them again: check again in a minute", r.staleEncrypted)
	}
	if len(r.tokenNeeds) > 0 {
		return r.stepWithLiveTokens()
	}
	return r.stepWithOneSigner()
}

// stepWithLiveTokens returns the next step while registry tokens need a secret that no node signs with. If the need is
// only assumed, that secret may be the new one, and then no wait is necessary.
func (r rotation) stepWithLiveTokens() string {
	var parts []string
	for _, id := range r.order {
		need := r.tokenNeeds[id]
		until := need.GetUntil().AsTime().Format(time.RFC3339)
		wait := fmt.Sprintf("wait until %s, when the last registry token signed with %s expires, and check again", until, id)
		if need.GetUploads() > 0 {
			wait = fmt.Sprintf("wait for the open uploads (%d) that a registry token signed with %s may finish, until %s at the latest",
				need.GetUploads(), id, until)
		}
		switch {
		case len(r.signsOn[id]) > 0:
		case need == nil:
			parts = append(parts, "no token needs "+id+", and it is safe to make it sign on every node")
		case r.tokensConfirmed[id]:
			parts = append(parts, wait)
		default:
			parts = append(parts, fmt.Sprintf("if %s is the new one: it is safe to make it sign on every node. "+
				"If it is the old one, a node may have signed with it before its last start: %s", id, wait))
		}
	}
	return strings.Join(parts, "; ") + ". If the old secret was stolen, do not wait: " +
		"it can be used to forge any user's token until it is removed from every node"
}

// stepWithOneSigner returns the next step when all nodes trust the same secrets and sign with the same one.
func (r rotation) stepWithOneSigner() string {
	var signer string
	var idle, busy []string
	for _, id := range r.order {
		switch {
		case len(r.signsOn[id]) > 0:
			signer = id
		case r.connections[id] > 0:
			busy = append(busy, fmt.Sprintf("%s (%d connections)", id, r.connections[id]))
		default:
			idle = append(idle, id)
		}
	}
	if len(busy) > 0 {
		return fmt.Sprintf("wait: some connections still use %s, which no node signs with any more. Nodes reconnect within a minute, "+
			"or within ten minutes during a transfer. A connection that remains after that belongs to a non-member "+
			"or an attacker: remove the old one from every node to close it", joinWithAnd(busy))
	}
	return fmt.Sprintf("all %d nodes trust %s, %s signs. If %s is the new one: it is safe to make it sign on every node. "+
		"If it is the old one: it is safe to remove it from every node",
		r.nodes, joinWithAnd(append([]string{signer}, idle...)), signer, joinWithAnd(idle))
}

// joinWithAnd joins words as in "a, b and c".
func joinWithAnd(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}
