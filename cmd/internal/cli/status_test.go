package cli

import (
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// TestStatusListsMissingMembersWithReasons also covers a node of an earlier release, which reports no reason.
func TestStatusListsMissingMembersWithReasons(t *testing.T) {
	var out strings.Builder
	newTestApp(io.Discard).writeStatus(&out, &adminv1.GetStatusResponse{
		Node:    &adminv1.NodeStatus{Id: "n1", CertificateExpires: timestamppb.New(time.Date(2026, 1, 2, 12, 0, 0, 0, time.Local)), Checks: []*adminv1.Check{{Name: "certificate", Detail: "it expires"}}},
		Cluster: &adminv1.ClusterStatus{Voters: 3, Missing: []string{"10.0.0.4:7946 has another cluster.name"}},
		Members: []*adminv1.Member{
			{Id: "n1", Name: "a", Reachable: true, Address: "10.0.0.1:7947"},
			{Id: "n2", Name: "b", Address: "10.0.0.2:7947", Problem: "10.0.0.2:7946 has another cluster secret"},
			{Id: "n3", Name: "c", Address: "10.0.0.3:7947"},
		},
	})
	for _, want := range []string{
		"missing   b (n2): 10.0.0.2:7946 has another cluster secret\n", "missing   c (n3): no response from 10.0.0.3:7947\n",
		"missing   10.0.0.4:7946 has another cluster.name\n", "problem   certificate: it expires\n",
		"tls       the certificate for clients ends at 2026-01-02 12:00:00Z\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
	if !strings.HasPrefix(out.String(), "status    failing: there is no leader") {
		t.Errorf("the first line is no summary:\n%s", out.String())
	}
	if strings.Contains(out.String(), "missing   a") {
		t.Errorf("who answers is missing:\n%s", out.String())
	}
}
