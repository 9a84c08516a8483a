package words

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Tolerance describes how many more voters may fail without loss of quorum.
func Tolerance(c *adminv1.ClusterStatus) string {
	if c.GetVoters() == 0 {
		return "none yet: this node has not started, or has not joined a cluster"
	}
	if c.GetFailureTolerance() < 0 {
		return fmt.Sprintf("LOST: fewer than a majority of %d voters respond; writes are blocked", c.GetVoters())
	}
	return fmt.Sprintf("%d voters, %d more may fail", c.GetVoters(), c.GetFailureTolerance())
}

// Role returns "leader", "voter" or "non-voter".
func Role(m *adminv1.Member) string {
	switch {
	case m.GetLeader():
		return "leader"
	case m.GetVoter():
		return "voter"
	}
	return "non-voter"
}

// Reach describes whether the member responds, and its response time.
func Reach(m *adminv1.Member) string {
	switch {
	case !m.GetReachable():
		return "NO"
	case m.GetContact() == nil:
		return "here"
	}
	return "in " + m.GetContact().AsDuration().Round(10*time.Microsecond).String()
}

// Silence describes why a member does not respond. It falls back to a generic text, because nodes of earlier releases do
// not report a reason.
func Silence(m *adminv1.Member) string {
	return cmp.Or(m.GetProblem(), "no response from "+cmp.Or(m.GetAddress(), "it, and its address is not known"))
}

// RemovalAdvice returns a sentence, with a leading period, that names the command that removes an unreachable member. It returns ""
// without a quorum, which the command needs.
func RemovalAdvice(m *adminv1.Member, c *adminv1.ClusterStatus) string {
	if c.GetFailureTolerance() < 0 || c.GetLeader() == "" {
		return ""
	}
	return ". If it is permanently gone, run `pontoon cluster remove " + m.GetId() + " --yes`"
}

// LastHeard describes the time since the member's last contact with a leader.
func LastHeard(m *adminv1.Member) string {
	switch {
	case m.GetLastContact() == nil:
		return "-"
	case m.GetLeader():
		return "leads"
	}
	return m.GetLastContact().AsDuration().Round(time.Millisecond).String() + " ago"
}

// Commands formats the range of Raft command versions that the member's release supports (META-7).
func Commands(m *adminv1.Member) string {
	if m.GetMaxVersion() == 0 {
		return "-"
	}
	return fmt.Sprintf("%d-%d", m.GetMinVersion(), m.GetMaxVersion())
}

// Disk describes the free space in the member's data directory.
func Disk(m *adminv1.Member) string {
	d := m.GetDisk()
	if d == nil {
		return "-"
	}
	text := units.Bytes(d.GetFree()) + " of " + units.Bytes(d.GetSize()) + " free"
	if d.GetLow() {
		return "TOO FULL: " + text
	}
	return text
}
