package admin

import (
	"context"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fakeMembership is a Membership that records its calls, and fails if an error is set.
type fakeMembership struct {
	called, node  string
	force, dryRun bool
	by            *metav1.Envelope
	err           error
}

func (m *fakeMembership) Remove(_ context.Context, node string, force, dryRun bool, by *metav1.Envelope) (string, error) {
	m.called, m.node, m.force, m.dryRun, m.by = "remove", node, force, dryRun, by
	return "id-of-" + node, m.err
}

func (m *fakeMembership) Leave(_ context.Context, force, dryRun bool, by *metav1.Envelope) (string, error) {
	m.called, m.force, m.dryRun, m.by = "leave", force, dryRun, by
	return "n1", m.err
}

func (m *fakeMembership) Transfer(_ context.Context, node string, by *metav1.Envelope) (string, error) {
	m.called, m.node, m.by = "transfer", node, by
	return "n2", m.err
}

func (m *fakeMembership) Finalize(_ context.Context, by *metav1.Envelope) (uint32, uint32, error) {
	m.called, m.by = "finalize", by
	return 1, 2, m.err
}

// Trust implements Trust.
func (m *fakeMembership) Trust(context.Context) (*adminv1.GetTrustResponse, error) {
	return &adminv1.GetTrustResponse{Nodes: []*adminv1.NodeTrust{{Id: "n1"}}}, m.err
}

func TestConfigRequiresDependencies(t *testing.T) {
	f := newFixture(t)
	whole := Config{Ledger: f.ledger, Members: fixedStatus{}, Membership: &f.membership, Trust: &f.membership, Collector: &f.gc, Backups: &f.backups}
	for name, lack := range map[string]func(*Config){
		"Ledger":     func(c *Config) { c.Ledger = nil },
		"Members":    func(c *Config) { c.Members = nil },
		"Membership": func(c *Config) { c.Membership = nil },
		"Trust":      func(c *Config) { c.Trust = nil },
		"Collector":  func(c *Config) { c.Collector = nil },
		"Backups":    func(c *Config) { c.Backups = nil },
	} {
		c := whole
		lack(&c)
		if _, err := New(c); err == nil || err.Error() != "admin: "+name+" is required" {
			t.Errorf("without %s: %v", name, err)
		}
	}
	if _, err := New(whole); err != nil {
		t.Error(err)
	}
}

func TestMemberCallsForwardArgumentsAndCaller(t *testing.T) {
	f := newFixture(t)
	check := func(verb, answer, want string, err error) {
		t.Helper()
		if err != nil || answer != want || f.membership.called != verb {
			t.Errorf("%s: got %q, %v of %q", verb, answer, err, f.membership.called)
		}
		if f.membership.by.GetActor().GetMethod() != "socket" || f.membership.by.GetRequestId() == "" {
			t.Errorf("%s: asked by %v", verb, f.membership.by)
		}
	}
	removed, err := f.members.RemoveMember(t.Context(), &adminv1.RemoveMemberRequest{Node: "n3", Force: true, DryRun: true})
	check("remove", removed.GetId(), "id-of-n3", err)
	if !f.membership.force || !f.membership.dryRun || f.membership.node != "n3" {
		t.Errorf("remove: asked for %+v", f.membership)
	}
	left, err := f.members.LeaveCluster(t.Context(), &adminv1.LeaveClusterRequest{})
	check("leave", left.GetId(), "n1", err)
	if f.membership.force || f.membership.dryRun {
		t.Errorf("leave: asked for %+v", f.membership)
	}
	handed, err := f.members.TransferLeadership(t.Context(), &adminv1.TransferLeadershipRequest{Node: "n2"})
	check("transfer", handed.GetLeader(), "n2", err)
	raised, err := f.members.FinalizeUpgrade(t.Context(), &adminv1.FinalizeUpgradeRequest{})
	check("finalize", "", "", err)
	if raised.GetBefore() != 1 || raised.GetVersion() != 2 {
		t.Errorf("finalize: got %v", raised)
	}
}

func TestMemberCallsValidateInputAndForwardErrors(t *testing.T) {
	f := newFixture(t)
	for _, node := range []string{"", strings.Repeat("x", 256)} {
		_, err := f.members.RemoveMember(t.Context(), &adminv1.RemoveMemberRequest{Node: node})
		if connect.CodeOf(err) != connect.CodeInvalidArgument || f.membership.called != "" {
			t.Errorf("remove %q: got %v", node, err)
		}
	}
	f.membership.err = meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_NODE, "it is the last voter")
	if _, err := f.members.LeaveCluster(t.Context(), &adminv1.LeaveClusterRequest{}); connect.CodeOf(err) != connect.CodeFailedPrecondition ||
		!strings.Contains(err.Error(), "the last voter") {
		t.Errorf("leave: got %v", err)
	}
}

func TestListMembersSucceeds(t *testing.T) {
	f := newFixture(t)
	if _, err := f.members.ListMembers(t.Context(), &adminv1.ListMembersRequest{}); err != nil {
		t.Error(err)
	}
}
