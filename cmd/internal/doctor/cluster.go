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

// examined is a member and what it said; nothing, if err is set.
type examined struct {
	member  *adminv1.Member
	checkup *checkupv1.CheckupResponse
	clock   reading
	err     error
}

// Examine implements DoctorService.
func (n *Node) Examine(ctx context.Context, _ *adminv1.ExamineRequest) (*adminv1.ExamineResponse, error) {
	if !n.busy.TryRLock() {
		return nil, stopping()
	}
	defer n.busy.RUnlock()
	ctx, cancel := context.WithTimeout(ctx, clusterTime)
	defer cancel()
	soon, cancel := context.WithTimeout(ctx, clusterTime-checkTime-time.Second/2)
	defer cancel()
	s := patiently(soon, n.Status)
	members := s.GetMembers()
	if !slices.ContainsFunc(members, func(m *adminv1.Member) bool { return m.GetId() == n.Cluster.ID() }) {
		members = append(members, &adminv1.Member{Id: n.Cluster.ID(), Name: n.InUse.Cluster.NodeName})
	}
	all := each(members, func(m *adminv1.Member) examined { return n.examine(ctx, m) })
	return slices.Concat(judgeMembers(all, s.GetCluster()), judgeLinks(all), judgeShared(all), judgeQuorum(s, n.InUse.Cluster.Alone())).report(), nil
}

func (n *Node) examine(ctx context.Context, m *adminv1.Member) examined {
	e := examined{member: m}
	if m.GetId() == n.Cluster.ID() {
		e.checkup = n.checkup(ctx)
		return e
	}
	peer, err := n.dial(m.GetId())
	if e.err = err; err != nil {
		return e
	}
	if e.clock, e.err = readClock(ctx, n.Now, peer.now); e.err == nil {
		e.checkup, e.err = peer.Checkup(ctx, &checkupv1.CheckupRequest{})
	}
	return e
}

// colleague is the doctor within another node.
type colleague struct{ checkupv1.CheckupServiceClient }

func (n *Node) dial(id string) (colleague, error) {
	host := n.Cluster.Transport()
	if host == nil {
		return colleague{}, status.Error(codes.Unavailable, "this node has no cluster listener, so it has no peers")
	}
	conn, err := host.Conn(id, transport.Control)
	return colleague{checkupv1.NewCheckupServiceClient(conn)}, err
}

func (c colleague) now(ctx context.Context) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, knockTime)
	defer cancel()
	answer, err := c.Clock(ctx, &checkupv1.ClockRequest{})
	return answer.GetNow().AsTime(), err
}

// earlier says that the error is the answer of a release without this service.
func earlier(err error) bool { return status.Code(err) == codes.Unimplemented }

func judgeMembers(all []examined, c *adminv1.ClusterStatus) (out findings) {
	var clocks []reading
	for _, e := range all {
		switch name := nameOf(e.member); {
		case e.err == nil:
			out = append(out, findings(e.checkup.GetFindings()).of(name)...)
			clocks = append(clocks, reading{name, e.clock.ahead, e.clock.doubt})
		case earlier(e.err):
			out = append(out, tooOld(e.member.GetRelease()).of(name)...)
		case e.member.GetReachable() || answersAny(all, e.member.GetId()):
			out = append(out, problem("node", "is running, but could not be checked from here (%s): run `pontoon doctor` on its host",
				status.Convert(e.err).Message()).of(name)...)
		default:
			out = append(out, down(e.member, c)...)
		}
	}
	return append(out, judgeClocks(clocks)...)
}

func answersAny(all []examined, id string) bool {
	return slices.ContainsFunc(all, func(e examined) bool {
		return slices.ContainsFunc(e.checkup.GetLinks(), func(l *checkupv1.Link) bool { return l.GetId() == id && l.GetAnswers() })
	})
}

// judgeShared tells where nodes differ. What a release does not tell is no difference.
func judgeShared(all []examined) (out findings) {
	nodes := map[string]map[string][]string{} // by setting, then by value
	add := func(setting, value string, m *adminv1.Member) {
		if nodes[setting] == nil {
			nodes[setting] = map[string][]string{}
		}
		nodes[setting][value] = append(nodes[setting][value], nameOf(m))
	}
	for _, e := range all {
		if e.err == nil && e.member.GetRelease() != "" {
			add("the release", e.member.GetRelease(), e.member)
		}
		for setting, value := range e.checkup.GetShared() {
			add(setting, value, e.member)
		}
	}
	for _, setting := range slices.Sorted(maps.Keys(nodes)) {
		var values []string
		for value, names := range nodes[setting] {
			slices.Sort(names)
			values = append(values, `"`+value+`" on `+strings.Join(names, ","))
		}
		if slices.Sort(values); len(values) > 1 {
			out = append(out, warning("config", "%s is %s: make it the same on all nodes", setting, strings.Join(values, ", "))...)
		}
	}
	return out
}
