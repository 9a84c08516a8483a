package words

import "testing"

func TestAuditFilterAcceptsFeatureNames(t *testing.T) {
	for action, want := range map[string]string{"": "", "tag.push": "tag.push", "cache": "proxy", "replication.create": "mirror.create"} {
		if got := RecordedAction(action); got != want {
			t.Errorf("%q: got %q, expected %q", action, got, want)
		}
	}
}
