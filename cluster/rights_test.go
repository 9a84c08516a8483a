package cluster

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// whoMayCause is every command, by who may cause it in the repository pay/api or for the robot ci, beside the nodes and their
// operators. Each user has the role of their name on pay/**; root is admin of all, stranger admin of something else.
var whoMayCause = map[string]string{
	"developer maintainer admin root": "open_upload take_upload save_upload commit_upload cancel_upload mount_blob confirm_content put_manifest restore_content promote_content",
	"maintainer admin root":           "delete_blob delete_manifest delete_tag",
	"maintainer admin pinner root":    "set_pin",
	"admin root": "delete_repository issue_secret revoke_secret disable_subject restore_repository empty_trash begin_run expire_tags set_freeze set_proxy remove_proxy create_mirror create_webhook " +
		"set_revocation set_exemption",
	"admin root stranger": "apply_policy set_retention end_run remove_mirror steer_mirror remove_webhook resend_notices",
	"root": "remove_node raise_version request_cycle mark_lost acquire_lock renew_lock release_lock resume_webhooks put_remote remove_remote renew_certificate " +
		"open_backup complete_backup retire_backup forget_backup keep_audit set_quota forget_account adopt_store decide_store adopt_content regain_blobs set_verdict_policy",
	"": "init_cluster open_term register_origin put_node expire_uploads add_pulls expire_locks trim_events raise_incarnation advance_webhooks reseal_remote put_acme " +
		"begin_cycle advance_cycle condemn_blobs delete_untagged forget_keys link_manifests advance_mirror note_password swap_failed_binds note_uses move_cursor tidy note_account trade_token " +
		"note_verified open_copies commit_copies follow_tag evict_image put_verdict want_examinations set_scanners put_report end_session measure_day",
	// Every person who may log in, whatever their rights.
	"viewer developer maintainer admin auditor pinner root stranger": "open_session",
}

// TestEveryCommandIsJudgedByWhoCausesIt, through the leader and through a follower (META-8). The commands lack all else, so who
// may is mostly refused too, but not for their rights.
func TestEveryCommandIsJudgedByWhoCausesIt(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		leader, followers := leaderOf(t, trio(t))
		rules := []*metav1.Rule{
			{Name: "root", Who: []string{"user:root", "user:disabled"}, Role: "admin", Repositories: []string{"**"}},
			{Name: "stranger", Who: []string{"user:stranger"}, Role: "admin", Repositories: []string{"hr/**"}},
			{Name: "ci", Who: []string{"robot:ci", "anonymous"}, Role: "viewer", Repositories: []string{"pay/**"}},
		}
		subjects := []string{"anonymous", "robot:ci", "user:root", "user:stranger", "user:disabled"}
		for _, role := range policy.Roles() {
			rules = append(rules, &metav1.Rule{Name: role.Name, Who: []string{"user:" + role.Name}, Role: role.Name, Repositories: []string{"pay/**"}})
			subjects = append(subjects, "user:"+role.Name)
		}
		for _, c := range []*metav1.Command{
			{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: &metav1.ApplyPolicy{Policy: &metav1.Policy{Rules: rules}, Sections: []string{"rules"}, EndInitial: true}}},
			{Kind: &metav1.Command_DisableSubject{DisableSubject: &metav1.DisableSubject{Subject: "user:disabled", Disabled: true}}},
		} {
			c.Envelope = &metav1.Envelope{}
			if _, err := leader.Propose(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		kinds := (&metav1.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
		for i := range kinds.Len() {
			kind := kinds.Get(i)
			allowed := lineOf(t, string(kind.Name()))
			for _, subject := range subjects {
				for _, n := range []*running{leader, followers[0]} {
					_, err := n.Propose(t.Context(), bareCommand(kind, subject, n.ID()))
					refused := meta.KindOf(err) == metav1.Kind_KIND_DENIED || meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED
					if refused == slices.Contains(allowed, strings.TrimPrefix(subject, "user:")) || meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE {
						t.Errorf("%s by %s, on the leader %t: %v", kind.Name(), subject, n == leader, err)
					}
				}
			}
		}
	})
}

func lineOf(t testing.TB, command string) (allowed []string) {
	for who, commands := range whoMayCause {
		if slices.Contains(strings.Fields(commands), command) {
			return strings.Fields(who)
		}
	}
	t.Errorf("the command %s has no line", command)
	return nil
}

func bareCommand(kind protoreflect.FieldDescriptor, subject, node string) *metav1.Command {
	c := &metav1.Command{Envelope: &metav1.Envelope{Actor: meta.ActorOf(policy.Identity{Name: subject, Subject: subject})}}
	body := c.ProtoReflect().Mutable(kind).Message()
	if create := c.GetCreateWebhook(); create != nil {
		body = create.ProtoReflect().Mutable(body.Descriptor().Fields().ByName("webhook")).Message()
	}
	if create := c.GetCreateMirror(); create != nil {
		create.Rule = &metav1.MirrorRule{Repositories: "pay/**"}
	}
	if set := c.GetSetProxy(); set != nil {
		set.Proxy = &metav1.Proxy{Repositories: "pay/**"}
	}
	if set := c.GetSetRevocation(); set != nil {
		set.Revocation = &metav1.Revocation{Repositories: "pay/**"}
	}
	if set := c.GetSetExemption(); set != nil {
		set.Exemption = &metav1.Exemption{Repositories: "pay/**"}
	}
	for name, value := range map[protoreflect.Name]string{"repository": "pay/api", "repositories": "pay/**", "from": "pay/base", "subject": "robot:ci", "node_id": node} {
		if f := body.Descriptor().Fields().ByName(name); f != nil && f.Kind() == protoreflect.StringKind {
			body.Set(f, protoreflect.ValueOfString(value))
		}
	}
	return c
}
