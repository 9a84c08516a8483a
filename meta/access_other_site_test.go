package meta

import (
	"testing"

	"google.golang.org/protobuf/proto"
)

func TestNewEpochEndsOnlyTheIssuersOfASiteAndKeepsRemovals(t *testing.T) {
	s := newDirectoryStory(t)
	for _, name := range []string{"ci", "pods" + PerSite} {
		c := s.command("open_term {term: 2 settings {security {name: '" + IssuerSetting + name + "' value: 'url'}}}")
		proto.Merge(c.GetOpenTerm().GetSettings(), DefaultSettings())
		s.accepted(c)
	}
	s.accept(`note_password {subject: "user:ben" id: "line" removed: true}`)
	access := s.view().Access()
	for _, restored := range []bool{false, true} {
		if restored {
			access.system = proto.CloneOf(access.system)
			access.system.Epoch = "restored"
		}
		if ci, pods := access.IssuerURL("ci", 1), access.IssuerURL("pods"+PerSite, 1); ci == "" || (pods == "") != restored {
			t.Errorf("restored %t: got the URLs %q and %q", restored, ci, pods)
		}
		if got := access.RejectsLine("user:ben", "new", "other"); got != restored {
			t.Errorf("restored %t: got %t for the rejection of another hash", restored, got)
		}
	}
}

func TestDeletionFreesARemovedNameAfterARestore(t *testing.T) {
	s := newDirectoryStory(t)
	s.accept(`note_password {subject: "user:zoe" id: "line" removed: true}`)
	s.state = (&world{t: t, simStore: &simStore{}, cluster: "restored", epoch: "restored"}).restoredFrom(exported(t, s.state))
	s.index, s.clock = s.view().Index(), s.view().ClusterTime()
	s.accept(`remove_roles {subject: "user:zoe"}`)
	for line, want := range map[string]bool{"line": true, "namesake": false} {
		if got := s.view().Access().RejectsLine("user:zoe", "n1", line); got != want {
			t.Errorf("%s: got %t for the rejection", line, got)
		}
	}
}
