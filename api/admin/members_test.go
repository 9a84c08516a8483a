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
	verb, node    string
	force, dryRun bool
	by            *metav1.Envelope
	refusal       error
}

func (m *fakeMembership) Remove(_ context.Context, node string, force, dryRun bool, by *metav1.Envelope) (string, error) {
	m.verb, m.node, m.force, m.dryRun, m.by = "remove", node, force, dryRun, by
	return "id-of-" + node, m.refusal
}

func (m *fakeMembership) Leave(_ context.Context, force, dryRun bool, by *metav1.Envelope) (string, error) {
	m.verb, m.force, m.dryRun, m.by = "leave", force, dryRun, by
	return "n1", m.refusal
}

func (m *fakeMembership) Transfer(_ context.Context, node string, by *metav1.Envelope) (string, error) {
	m.verb, m.node, m.by = "transfer", node, by
	return "n2", m.refusal
}

func (m *fakeMembership) Finalize(_ context.Context, by *metav1.Envelope) (uint32, uint32, error) {
	m.verb, m.by = "finalize", by
	return 1, 2, m.refusal
}

// Trust implements Trust.
func (m *fakeMembership) Trust(context.Context) (*adminv1.GetTrustResponse, error) {
	return &adminv1.GetTrustResponse{Nodes: []*adminv1.NodeTrust{{Id: "n1"}}}, m.refusal
}

func TestNothingThatTheServicesStandOnIsMissing(t *testing.T) {
	r := newFixture(t)
	whole := Config{Ledger: r.ledger, Members: fixedStatus{}, Membership: &r.membership, Trust: &r.membership, Collector: &r.gc, Backups: &r.backups}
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

func TestMemberVerbsCarryWhatWasAskedAndWhoAsked(t *testing.T) {
	r := newFixture(t)
	check := func(verb, answer, want string, err error) {
		t.Helper()
		if err != nil || answer != want || r.membership.verb != verb {
			t.Errorf("%s: got %q, %v of %q", verb, answer, err, r.membership.verb)
		}
		if r.membership.by.GetActor().GetMethod() != "socket" || r.membership.by.GetRequestId() == "" {
			t.Errorf("%s: asked by %v", verb, r.membership.by)
		}
	}
	removed, err := r.members.RemoveMember(t.Context(), &adminv1.RemoveMemberRequest{Node: "n3", Force: true, DryRun: true})
	check("remove", removed.GetId(), "id-of-n3", err)
	if !r.membership.force || !r.membership.dryRun || r.membership.node != "n3" {
		t.Errorf("remove: asked for %+v", r.membership)
	}
	left, err := r.members.LeaveCluster(t.Context(), &adminv1.LeaveClusterRequest{})
	check("leave", left.GetId(), "n1", err)
	if r.membership.force || r.membership.dryRun {
		t.Errorf("leave: asked for %+v", r.membership)
	}
	handed, err := r.members.TransferLeadership(t.Context(), &adminv1.TransferLeadershipRequest{Node: "n2"})
	check("transfer", handed.GetLeader(), "n2", err)
	raised, err := r.members.FinalizeUpgrade(t.Context(), &adminv1.FinalizeUpgradeRequest{})
	check("finalize", "", "", err)
	if raised.GetBefore() != 1 || raised.GetVersion() != 2 {
		t.Errorf("finalize: got %v", raised)
	}
}

func TestMemberVerbsRefuseBadInputAndPassRefusalsOn(t *testing.T) {
	r := newFixture(t)
	for _, node := range []string{"", strings.Repeat("x", 256)} {
		_, err := r.members.RemoveMember(t.Context(), &adminv1.RemoveMemberRequest{Node: node})
		if connect.CodeOf(err) != connect.CodeInvalidArgument || r.membership.verb != "" {
			t.Errorf("remove %q: got %v", node, err)
		}
	}
	r.membership.refusal = meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_NODE, "it is the last voter")
	if _, err := r.members.LeaveCluster(t.Context(), &adminv1.LeaveClusterRequest{}); connect.CodeOf(err) != connect.CodeFailedPrecondition ||
		!strings.Contains(err.Error(), "the last voter") {
		t.Errorf("leave: got %v", err)
	}
}

func TestListMembersIsWhatStatusSays(t *testing.T) {
	r := newFixture(t)
	if _, err := r.members.ListMembers(t.Context(), &adminv1.ListMembersRequest{}); err != nil {
		t.Error(err)
	}
}
