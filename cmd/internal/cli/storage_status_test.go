package cli

import (
	"strings"
	"testing"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestStorageStatusShowsProblemsDuringASwap(t *testing.T) {
	var out strings.Builder
	new(app).writeStorageStatus(&out, &adminv1.GetStorageResponse{Swapping: true, Replica: &adminv1.ReplicaStatus{PendingLayers: 2, Problems: []string{"it is down"}}})
	for _, want := range []string{"in progress", "2 layers", "it is down"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing from:\n%s", want, out.String())
		}
	}
}

func TestWaitingDoesNotConfirmAReplicaWithAProblem(t *testing.T) {
	if isReplicated(&adminv1.GetStorageResponse{Replica: &adminv1.ReplicaStatus{CompleteIndex: 5, Problems: []string{"it is down"}}}, 5) {
		t.Error("the replica is confirmed")
	}
}
