package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestEveryKindHasTheVersionItCameWith: what the log of the first release holds is of version 1 for ever;
// a new kind must say its own, or older nodes stop at it (META-7).
func TestEveryKindHasTheVersionItCameWith(t *testing.T) {
	first := map[string]bool{}
	replayOld(t, oldLogs[0].file, first)
	later := map[string]uint32{
		"raise_version":     1, // how a cluster of version 1 gets out of it; who proposes it sees to it that all know it
		"raise_incarnation": 2,
		"set_freeze":        7,
		"adopt_content":     8,
		"regain_blobs":      8,
		"promote_content":   7,
		"open_session":      9,
		"measure_day":       9,
		"end_session":       9,
		"link_manifests":    4,
		"put_acme":          7,
		"renew_certificate": 7,
		"swap_failed_binds": 10,
	}
	for _, name := range []string{"request_cycle", "begin_cycle", "advance_cycle", "condemn_blobs", "delete_untagged", "forget_keys",
		"open_backup", "complete_backup", "retire_backup", "forget_backup"} {
		later[name] = 3
	}
	for _, name := range []string{"apply_policy", "issue_secret", "revoke_secret", "disable_subject", "note_password", "note_uses", "move_cursor", "keep_audit"} {
		later[name] = 5
	}
	for _, name := range []string{"restore_content", "restore_repository", "empty_trash", "tidy", "set_retention", "begin_run", "expire_tags",
		"end_run", "set_quota", "set_pin"} {
		later[name] = 6
	}
	for _, name := range []string{"create_webhook", "remove_webhook", "resend_notices", "resume_webhooks", "advance_webhooks"} {
		later[name] = 7
	}
	for _, name := range []string{"adopt_store", "note_verified", "decide_store", "open_copies", "commit_copies"} {
		later[name] = 8
	}
	for _, name := range []string{"create_mirror", "remove_mirror", "steer_mirror", "advance_mirror"} {
		later[name] = 8
	}
	for _, name := range []string{"put_remote", "remove_remote", "reseal_remote", "set_proxy", "remove_proxy", "follow_tag", "evict_image"} {
		later[name] = 8
	}
	for _, name := range []string{"set_verdict_policy", "put_verdict", "want_examinations", "set_revocation", "set_scanners", "put_report", "set_exemption"} {
		later[name] = 8
	}
	for _, name := range []string{"note_account", "forget_account", "trade_token"} {
		later[name] = 7
	}
	fields := (&metav1.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		c := &metav1.Command{}
		c.ProtoReflect().Set(f, c.ProtoReflect().NewField(f))
		want := later[string(f.Name())]
		if first[string(f.Name())] {
			want = 1
		}
		if got := NeededVersion(c); got != want {
			t.Errorf("%s: needs version %d, expected %d", f.Name(), got, want)
		}
	}
	if got := NeededVersion(&metav1.Command{}); got != 0 {
		t.Errorf("no kind: needs version %d, expected 0", got)
	}
}
