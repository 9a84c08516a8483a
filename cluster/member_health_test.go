package cluster

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// fakeMember responds to Health and Term as a member of some release would.
type fakeMember struct {
	clusterv1.NodeServiceClient
	health, term error
	terms        int
}

func (m *fakeMember) Health(context.Context, *clusterv1.HealthRequest, ...grpc.CallOption) (*clusterv1.HealthResponse, error) {
	if m.health != nil {
		return nil, m.health
	}
	return &clusterv1.HealthResponse{LastLog: 12, LastLogTerm: 3, Applied: 11, LastContact: 5}, nil
}

func (m *fakeMember) Term(context.Context, *clusterv1.TermRequest, ...grpc.CallOption) (*clusterv1.TermResponse, error) {
	m.terms++
	if m.term != nil {
		return nil, m.term
	}
	return &clusterv1.TermResponse{Term: 4, LastLog: 22, Applied: 21}, nil
}

// TestHealthFallsBackForPreviousRelease verifies the fallback from Health to Term. Without it, upgraded nodes would count an
// older member as failed during a rolling upgrade, and the leader would reassign its vote.
func TestHealthFallsBackForPreviousRelease(t *testing.T) {
	unknown, down := status.Error(codes.Unimplemented, "unknown method Health"), status.Error(codes.Unavailable, "connection refused")
	for name, c := range map[string]struct {
		member fakeMember
		// index, applied, term and contact are autopilot's inputs. terms is the expected number of fallback calls to
		// Term.
		index, applied, term uint64
		contact              int64
		terms                int
		err                  codes.Code
	}{
		"this release":                          {member: fakeMember{}, index: 12, applied: 11, term: 3, contact: 5},
		"this release, out of reach":            {member: fakeMember{health: down}, err: codes.Unavailable},
		"the previous release":                  {member: fakeMember{health: unknown}, index: 22, applied: 21, term: 4, terms: 1},
		"the previous release, lost in between": {member: fakeMember{health: unknown, term: down}, terms: 1, err: codes.Unavailable},
	} {
		h, err := fetchHealth(t.Context(), &c.member, &clusterv1.HealthRequest{})
		if status.Code(err) != c.err || h.GetLastLog() != c.index || h.GetApplied() != c.applied || h.GetLastLogTerm() != c.term || h.GetLastContact() != c.contact {
			t.Errorf("%s: %v, %v", name, h, err)
		}
		if c.member.terms != c.terms {
			t.Errorf("%s: asked for its term %d times, want %d", name, c.member.terms, c.terms)
		}
	}
}
