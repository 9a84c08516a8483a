package meta

import (
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// releasedCommands lists the commands that each released cluster version introduced, independently of the command table.
// Entries never change, and an unreleased command needs none. raise_version has version 1, because it takes a cluster out
// of that version.
var releasedCommands = []string{
	1: `init_cluster open_term register_origin put_node remove_node open_upload take_upload save_upload commit_upload cancel_upload
		expire_uploads mount_blob confirm_content delete_blob mark_lost put_manifest delete_manifest delete_tag delete_repository
		add_pulls acquire_lock renew_lock release_lock expire_locks trim_events raise_version`,
	2: `raise_incarnation`,
	3: `request_cycle begin_cycle advance_cycle condemn_blobs delete_untagged forget_keys open_backup complete_backup retire_backup
		forget_backup`,
	4: `link_manifests`,
	5: `apply_policy issue_secret revoke_secret disable_subject note_password note_uses move_cursor keep_audit`,
	6: `restore_content restore_repository empty_trash tidy set_retention begin_run expire_tags end_run set_quota set_pin`,
	7: `set_freeze promote_content put_acme renew_certificate create_webhook remove_webhook resend_notices resume_webhooks
		advance_webhooks note_account forget_account trade_token`,
	8: `adopt_content regain_blobs adopt_store note_verified decide_store open_copies commit_copies create_mirror remove_mirror
		steer_mirror advance_mirror put_remote remove_remote reseal_remote set_proxy remove_proxy follow_tag evict_image
		set_verdict_policy put_verdict want_examinations set_revocation set_scanners put_report set_exemption`,
	9: `open_session end_session measure_day`,
	10: `swap_failed_binds create_project create_personal_project update_project delete_project set_project_member
		set_project_robot set_project_protection set_replica note_replica approve_replica_deletions swap_stores request_scrub
		note_scrub record_anomalies update_webhook admit_image release_image note_upstream_tag save_mirror_upload update_mirror
		set_project_policy put_ticket request_scan finish_scan set_description record_upstream change_objects
		save_layer_checkpoint`,
	11: `create_join_token redeem_join_token revoke_join_token start_rename continue_rename cancel_rename remove_alias
		change_region_store note_region_copies create_user import_users update_user delete_user redeem_link change_credentials
		use_code reseal_users import_credentials put_package_list put_advisories hand_over remove_roles`,
}

// TestCommandsKeepTheirVersions checks META-7: a node of an older release stops at a command that it does not know.
// A released command keeps its version. Any other needs an unreleased version: the lowest at which a recorded log contains it.
func TestCommandsKeepTheirVersions(t *testing.T) {
	released, recorded := map[string]uint32{}, map[string]uint32{}
	for version, names := range releasedCommands {
		for name := range strings.FieldsSeq(names) {
			released[name] = uint32(version)
		}
	}
	for _, log := range recordedLogs(t) {
		replayOld(t, log.file, recorded)
	}
	for _, c := range emptyCommands() {
		name, got := kindName(c), NeededVersion(c)
		want, ok := released[name]
		switch {
		case ok && got != want:
			t.Errorf("%s: has version %d, but was released with %d", name, got, want)
		case !ok && int(got) < len(releasedCommands):
			t.Errorf("%s: has version %d, which was released without it", name, got)
		case !ok && got != recorded[name]:
			t.Errorf("%s: has version %d, but the recorded logs first accept it at %d (0 means never)", name, got, recorded[name])
		}
	}
	if got := NeededVersion(&metav1.Command{}); got != 0 {
		t.Errorf("no kind: needs version %d, expected 0", got)
	}
}
