package cluster

import (
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestDefectIsLoggedOnce verifies that each defect is logged once, with the log index that the command's sender received.
func TestDefectIsLoggedOnce(t *testing.T) {
	t.Parallel()
	output := &logBuffer{}
	all := []*metav1.Defect{{Index: 3, Command: "put_tag", Message: "old"}, {Index: 7, Command: "acquire_lock", Message: "panic: nil"},
		{Index: 7, Command: "put_tag", Message: "another of the same entry"}}
	logged := logDefects(output.logger(), all, 3)
	if logged != 7 || output.count() != 2 || !strings.Contains(output.all[0], "index=7") || !strings.Contains(output.all[0], "panic: nil") {
		t.Errorf("told up to %d: %v", logged, output.all)
	}
	if logged = logDefects(output.logger(), all, logged); logged != 7 || output.count() != 2 {
		t.Errorf("told again, up to %d: %v", logged, output.all)
	}
}
