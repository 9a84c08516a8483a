package meta

import "testing"

func TestAnAcceptanceCoversOnlyEarlierRevocationsOfACopy(t *testing.T) {
	const (
		record = `record_copy_revocations {revocations {cluster_id: "copy%d" wall_time: %d}}`
		accept = `resume_webhooks {accepted {cluster_id: "copy%d" wall_time: %d}}`
	)
	s := newDirectoryStory(t)
	for i, step := range []struct {
		command string
		wall    int
		want    bool
	}{{record, 2, false}, {accept, 1, false}, {accept, 2, true}, {record, 2, true}, {record, 3, false}} {
		s.accept(step.command, 0, step.wall)
		if all := s.view().system.GetCopyRevocations(); len(all) != 1 || all[0].GetAccepted() != step.want {
			t.Errorf("step %d: got %v", i, all)
		}
	}
	for n := 1; n <= MaxCopyRevocations; n++ {
		s.accept(record, n, 3+n)
	}
	if all := s.view().system.GetCopyRevocations(); len(all) != MaxCopyRevocations || all[len(all)-1].GetWallTime() != 4 {
		t.Errorf("above the limit: got %v", all)
	}
}

func TestAPointInTimeRestoreKeepsTheRevocationsOfCopies(t *testing.T) {
	s := newDirectoryStory(t)
	earlier := s.backup()
	s.accept(`record_copy_revocations {revocations {cluster_id: "copy" wall_time: 1}}`)
	if all := s.restoredFrom(earlier, s.backup()).view().system.GetCopyRevocations(); len(all) != 1 {
		t.Errorf("got %v", all)
	}
}
