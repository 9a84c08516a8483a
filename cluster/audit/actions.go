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
	// The actions of notes, which are records that the audit log writes about itself as noteUser.
	actionStart, actionStop, actionGap, actionExpire, actionDrop = "audit.start", "audit.stop", "audit.gap", "audit.expire", "audit.drop"
	actionFlush                                                  = "audit.flush"
	noteUser                                                     = "system:audit"
)

// pullActions are written to the pulls stream if they succeed.
var pullActions = []string{"manifest.pull", "manifest.head", "blob.pull"}

// ActionsWith returns the names of all actions that a record can have, sorted. See Config.AdminActions for adminActions.
func ActionsWith(adminActions []string) []string {
	if adminActions == nil {
		adminActions = defaultAdminActions
	}
	all := slices.Concat(meta.ActionNames(), adminActions, pullActions, []string{
		actionLogin, actionStart, actionStop, actionGap, actionExpire, actionDrop, actionFlush,
		"blob.head", "tag.list", "referrer.list", "repository.list",
	})
	slices.Sort(all)
	return slices.Compact(all)
}

// recordOf converts an event to a record. The result is the same on every node.
func recordOf(e meta.EventItem) *Record {
	r := &Record{
		Timestamp: timestamppb.New(time.Unix(0, e.GetWallTime())), Action: meta.ActionName(e.GetAction()),
		Outcome: accepted,
		User:    e.GetActor(), Method: e.GetMethod(), Credential: e.GetCredential(), Rule: e.GetRule(), Ip: ipOf(e.GetClientAddress()),
		Repository: e.GetRepository(), Digest: digestOf(e.GetAfter()), Before: digestOf(e.GetBefore()),
		Subject: strings.TrimSpace(e.GetSubject() + " " + e.GetSecret()), RequestId: e.GetRequestId(), Node: e.GetNodeId(),
		Revision: e.Index, Step: uint64(e.N),
	}
	if e.GetWorkload() != "" {
		r.Subject = strings.TrimSpace(r.GetSubject() + " " + e.GetWorkload())
	}
	if e.GetTag() != "" {
		r.Tags = []string{e.GetTag()}
	}
	if a := e.GetAnomaly(); a != nil {
		r.Reason = a.GetSummary() + ". Evidence: " + a.GetEvidence()
	}
	nameAnonymous(r)
	return r
}

// nameAnonymous gives a client that did not log in a reserved user name, to distinguish it from a failed login.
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

// ipOf returns the IP address of an address with or without a port, or "" if it is invalid.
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

func positionOf(r *Record) meta.EventCursor {
	return meta.EventCursor{Index: r.GetRevision(), N: uint32(r.GetStep())}
}

func isNote(r *Record) bool { return r.GetUser() == noteUser }
