package audit

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
)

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
	all := slices.Concat(meta.ActionNames(), pullActions, []string{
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
		Timestamp: timestamppb.New(time.Unix(0, e.GetWallTime())), Action: meta.ActionName(e.GetAction()),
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
