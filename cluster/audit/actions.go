package audit

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// changeActions names the events that meta.ContentActions does not.
var changeActions = map[metav1.Action]string{
	metav1.Action_ACTION_LOSE_BLOB:       "blob.lose",
	metav1.Action_ACTION_ACQUIRE_LOCK:    "lock.acquire",
	metav1.Action_ACTION_RELEASE_LOCK:    "lock.release",
	metav1.Action_ACTION_PUT_NODE:        "node.register",
	metav1.Action_ACTION_REMOVE_NODE:     actionRemoveNode,
	metav1.Action_ACTION_INIT_CLUSTER:    "cluster.create",
	metav1.Action_ACTION_RAISE_VERSION:   "cluster.upgrade",
	metav1.Action_ACTION_RECOVER_CLUSTER: "cluster.recover",
	metav1.Action_ACTION_RESTORE_CLUSTER: "cluster.restore",
	metav1.Action_ACTION_REQUEST_CYCLE:   "gc.request",
	metav1.Action_ACTION_END_CYCLE:       "gc.end",
	metav1.Action_ACTION_OPEN_BACKUP:     "snapshot.begin",
	metav1.Action_ACTION_COMPLETE_BACKUP: "snapshot.complete",
	metav1.Action_ACTION_RETIRE_BACKUP:   "snapshot.retire",
	metav1.Action_ACTION_APPLY_POLICY:    "policy.apply",
	metav1.Action_ACTION_ISSUE_SECRET:    "secret.issue",
	metav1.Action_ACTION_REVOKE_SECRET:   "secret.revoke",
	metav1.Action_ACTION_DISABLE_SUBJECT: "account.disable",
	metav1.Action_ACTION_ENABLE_SUBJECT:  "account.enable",
	metav1.Action_ACTION_KEEP_AUDIT:      "audit.keep",

	metav1.Action_ACTION_ISSUE_CERTIFICATE: "certificate.issue",
	metav1.Action_ACTION_RENEW_CERTIFICATE: "certificate.renew",

	metav1.Action_ACTION_ADOPT_STORE:   "store.adopt",
	metav1.Action_ACTION_SETTLE_STORE:  "store.settle",
	metav1.Action_ACTION_STOP_SETTLING: "store.stop",
	metav1.Action_ACTION_GIVE_UP_STORE: "store.giveup",
	metav1.Action_ACTION_LOSE_STORE:    "store.lose",

	metav1.Action_ACTION_CREATE_ROBOT: "robot.create",
	metav1.Action_ACTION_REMOVE_ROBOT: "robot.remove",

	metav1.Action_ACTION_SET_PROXY:    "proxy.set",
	metav1.Action_ACTION_REMOVE_PROXY: "proxy.remove",

	metav1.Action_ACTION_CREATE_WEBHOOK:  "webhook.create",
	metav1.Action_ACTION_REMOVE_WEBHOOK:  "webhook.remove",
	metav1.Action_ACTION_SET_ASIDE:       "webhook.setaside",
	metav1.Action_ACTION_RESEND_NOTICES:  "webhook.resend",
	metav1.Action_ACTION_DROP_NOTICES:    "webhook.drop",
	metav1.Action_ACTION_RESUME_WEBHOOKS: "cluster.resume",

	metav1.Action_ACTION_CREATE_MIRROR: "mirror.create",
	metav1.Action_ACTION_REMOVE_MIRROR: "mirror.remove",
	metav1.Action_ACTION_RUN_MIRROR:    "mirror.run",
	metav1.Action_ACTION_STEER_MIRROR:  "mirror.steer",

	metav1.Action_ACTION_SET_VERDICT_POLICY: "verdict.apply",
	metav1.Action_ACTION_EXEMPT:             "exemption.set",
	metav1.Action_ACTION_END_EXEMPTION:      "exemption.end",
	metav1.Action_ACTION_REVOKE_SIGNATURES:  "revocation.set",
	metav1.Action_ACTION_LIFT_REVOCATION:    "revocation.end",

	metav1.Action_ACTION_ADD_REMOTE:    "remote.add",
	metav1.Action_ACTION_CHANGE_REMOTE: "remote.change",
	metav1.Action_ACTION_REMOVE_REMOTE: "remote.remove",

	metav1.Action_ACTION_EMPTY_TRASH:    "trash.empty",
	metav1.Action_ACTION_SET_RETENTION:  "retention.set",
	metav1.Action_ACTION_RUN_RETENTION:  "retention.run",
	metav1.Action_ACTION_UNDO_RETENTION: "retention.undo",
	metav1.Action_ACTION_SET_QUOTA:      "quota.set",
	metav1.Action_ACTION_FREEZE:         "freeze.set",
	metav1.Action_ACTION_END_FREEZE:     "freeze.end",
	metav1.Action_ACTION_PIN:            "pin.set",
	metav1.Action_ACTION_UNPIN:          "pin.end",

	metav1.Action_ACTION_CHANGE_ACCOUNT:  "account.change",
	metav1.Action_ACTION_SUSPEND_ACCOUNT: "account.suspend",
	metav1.Action_ACTION_FORGET_ACCOUNT:  "account.forget",

	metav1.Action_ACTION_OPEN_SESSION: "session.open",
	metav1.Action_ACTION_END_SESSION:  "session.end",
}

const (
	actionLogin, actionRemoveNode = "login", "node.remove"
	// What a trail says of itself, as noteUser.
	actionStart, actionStop, actionGap, actionExpire, actionDrop = "audit.start", "audit.stop", "audit.gap", "audit.expire", "audit.drop"
	noteUser                                                     = "system:audit"
)

// pullActions go into the stream of pulls when they are accepted.
var pullActions = []string{"manifest.pull", "manifest.head", "blob.pull"}

// Actions are all that a record may have, sorted.
func Actions() []string {
	all := slices.Concat(slices.Collect(maps.Values(changeActions)), meta.ContentActions(), pullActions, []string{
		actionLogin, actionStart, actionStop, actionGap, actionExpire, actionDrop,
		"blob.head", "tag.list", "referrer.list", "repository.list", "webhook.test", "remote.check", "mirror.verify",
		"admin.read", "audit.read", "audit.verify", "snapshot.read", "node.leave", "cluster.transfer", "gc.adopt", "gc.giveup", "gc.verify",
	})
	slices.Sort(all)
	return all
}

// recordOf is the same on every node.
func recordOf(e meta.EventItem) *Record {
	r := &Record{
		Timestamp: timestamppb.New(time.Unix(0, e.GetWallTime())), Action: cmp.Or(meta.ContentAction(e.GetAction()), changeActions[e.GetAction()]),
		Outcome: accepted,
		User:    e.GetActor(), Method: e.GetMethod(), Credential: e.GetCredential(), Rule: e.GetRule(), Ip: ipOf(e.GetClientAddress()),
		Repository: e.GetRepository(), Digest: digestOf(e.GetAfter()), Before: digestOf(e.GetBefore()),
		Subject: strings.TrimSpace(e.GetSubject() + " " + e.GetSecret()), RequestId: e.GetRequestId(), Node: e.GetNodeId(),
		Revision: e.Index, Step: uint64(e.N),
	}
	if e.GetTag() != "" {
		r.Tags = []string{e.GetTag()}
	}
	nameAnonymous(r)
	return r
}

// nameAnonymous tells who did not log in from who failed to, under a name that nobody has.
func nameAnonymous(r *Record) {
	if r.GetUser() == "" && r.GetMethod() == "anonymous" {
		r.User = "anonymous"
	}
}

func digestOf(packed []byte) string {
	if len(packed) == 0 {
		return ""
	}
	return meta.Digest(packed).String()
}

// ipOf reads an address with or without a port.
func ipOf(address string) string {
	withPort, err := netip.ParseAddrPort(address)
	ip := withPort.Addr()
	if err != nil {
		if ip, err = netip.ParseAddr(address); err != nil {
			return ""
		}
	}
	return ip.Unmap().WithZone("").String()
}

func placeOf(r *Record) meta.EventCursor {
	return meta.EventCursor{Index: r.GetRevision(), N: uint32(r.GetStep())}
}

func isNote(r *Record) bool { return r.GetUser() == noteUser }
