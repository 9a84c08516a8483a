package doctor

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cluster/transport"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// memberResult is a member's response to a checkup. If err is set, there is no response.
type memberResult struct {
	member  *adminv1.Member
	checkup *checkupv1.CheckupResponse
	clock   clockOffset
	err     error
}

// Examine implements the admin API's DoctorService. It collects the checkups of all members and compares them.
func (n *Node) Examine(ctx context.Context, _ *adminv1.ExamineRequest) (*adminv1.ExamineResponse, error) {
	if !n.busy.TryRLock() {
		return nil, errShuttingDown()
	}
	defer n.busy.RUnlock()
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	statusCtx, cancel := context.WithTimeout(ctx, clusterTimeout-checkTimeout-time.Second/2)
	defer cancel()
	s := statusWithRetry(statusCtx, n.Status)
	members := s.GetMembers()
	if !slices.ContainsFunc(members, func(m *adminv1.Member) bool { return m.GetId() == n.Cluster.ID() }) {
		members = append(members, &adminv1.Member{Id: n.Cluster.ID(), Name: n.InUse.Cluster.NodeName})
	}
	all := parallelMap(members, func(m *adminv1.Member) memberResult { return n.checkMember(ctx, m) })
	out := slices.Concat(diagnoseMembers(all, s.GetCluster()), diagnoseLinks(all), diagnoseSharedSettings(all),
		diagnoseQuorum(s, n.InUse.Cluster.Alone()), diagnoseProtection(s), diagnoseRegions(s))
	return out.withJobs(out.withoutResolvedUpgradeCheck(s.GetJobs())).report(), nil
}

func (n *Node) checkMember(ctx context.Context, m *adminv1.Member) memberResult {
	result := memberResult{member: m}
	if m.GetId() == n.Cluster.ID() {
		result.checkup = n.checkup(ctx)
		return result
	}
	peer, err := n.dial(m.GetId())
	result.err = err
	if err != nil {
		return result
	}
	result.clock, result.err = measureClock(ctx, n.Now, peer.now)
	if result.err == nil {
		result.checkup, result.err = peer.Checkup(ctx, &checkupv1.CheckupRequest{})
	}
	return result
}

// peerClient is a client of another node's CheckupService.
type peerClient struct{ checkupv1.CheckupServiceClient }

func (n *Node) dial(id string) (peerClient, error) {
	host := n.Cluster.Transport()
	if host == nil {
		return peerClient{}, status.Error(codes.Unavailable, "this node has no cluster listener, so it has no peers")
	}
	conn, err := host.Conn(id, transport.Control)
	return peerClient{checkupv1.NewCheckupServiceClient(conn)}, err
}

func (c peerClient) now(ctx context.Context) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	res, err := c.Clock(ctx, &checkupv1.ClockRequest{})
	return res.GetNow().AsTime(), err
}

// isOldRelease reports whether err comes from a release that has no CheckupService.
func isOldRelease(err error) bool { return status.Code(err) == codes.Unimplemented }

func diagnoseMembers(all []memberResult, c *adminv1.ClusterStatus) (out findings) {
	var clocks []clockOffset
	for _, result := range all {
		switch name := memberName(result.member); {
		case result.err == nil:
			out = append(out, findings(result.checkup.GetFindings()).forNode(name)...)
			clocks = append(clocks, clockOffset{name, result.clock.ahead, result.clock.uncertainty})
		case isOldRelease(result.err):
			out = append(out, releaseTooOld(result.member.GetRelease()).forNode(name)...)
		case result.member.GetReachable() || respondsToAnyPeer(all, result.member.GetId()):
			out = append(out, problem("node", "is running, but could not be checked from here (%s): run `pontoon doctor` on its host",
				status.Convert(result.err).Message()).forNode(name)...)
		default:
			out = append(out, memberDown(result.member, c)...)
		}
	}
	return append(out, diagnoseClocks(clocks)...)
}

func respondsToAnyPeer(all []memberResult, id string) bool {
	return slices.ContainsFunc(all, func(result memberResult) bool {
		return slices.ContainsFunc(result.checkup.GetLinks(), func(l *checkupv1.Link) bool { return l.GetId() == id && l.GetAnswers() })
	})
}

func diagnoseSharedSettings(all []memberResult) (out findings) {
	differences := compareSettings(all)
	for _, setting := range slices.Sorted(maps.Keys(differences)) {
		out = append(out, warning("config", "%s", differences[setting])...)
	}
	return out
}

// SettingDifferences returns a message for each setting that differs between the members that respond.
func (n *Node) SettingDifferences(ctx context.Context, members []*adminv1.Member) map[string]string {
	differences := compareSettings(n.collectSettings(ctx, members))
	delete(differences, releaseSetting) // an upgrade may be paused on purpose
	return differences
}

// settingsOnlyVersion is the command version of the first release that can report its settings without a full checkup.
const settingsOnlyVersion = 11

// collectSettings requests the shared settings of the members.
func (n *Node) collectSettings(ctx context.Context, members []*adminv1.Member) []memberResult {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return parallelMap(members, func(m *adminv1.Member) memberResult {
		result := memberResult{member: m}
		switch {
		case m.GetId() == n.Cluster.ID():
			result.checkup = &checkupv1.CheckupResponse{Shared: n.sharedSettings(ctx)}
		case m.GetReachable() && m.GetMaxVersion() >= settingsOnlyVersion:
			peer, err := n.dial(m.GetId())
			result.err = err
			if err == nil {
				result.checkup, result.err = peer.Checkup(ctx, &checkupv1.CheckupRequest{SettingsOnly: true})
			}
		}
		return result
	})
}

const releaseSetting = "the release"

// compareSettings returns a message for each setting that differs between nodes. It ignores settings that a node does not report.
func compareSettings(all []memberResult) map[string]string {
	nodes := map[string]map[string][]string{} // node names by setting, then by value
	add := func(setting, value string, m *adminv1.Member) {
		if nodes[setting] == nil {
			nodes[setting] = map[string][]string{}
		}
		nodes[setting][value] = append(nodes[setting][value], memberName(m))
	}
	for _, result := range all {
		if result.err == nil && result.member.GetRelease() != "" {
			add(releaseSetting, result.member.GetRelease(), result.member)
		}
		for setting, value := range result.checkup.GetShared() {
			add(setting, value, result.member)
		}
	}
	differences := map[string]string{}
	for setting := range nodes {
		var values []string
		for value, names := range nodes[setting] {
			slices.Sort(names)
			values = append(values, `"`+value+`" on `+strings.Join(names, ","))
		}
		slices.Sort(values)
		if len(values) > 1 {
			differences[setting] = setting + " is " + strings.Join(values, ", ") + ": make it the same on all nodes"
		}
	}
	return differences
}
