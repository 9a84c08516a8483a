package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestInferredIssuerOfARemoteIsListedButNotRevoked(t *testing.T) {
	old := &metav1.Remote{User: "u", Sealed: []byte("x"), Changed: &metav1.Stamp{Actor: "user:ann", Index: 1, WallTime: 1}}
	edited := &metav1.Remote{User: "u", Sealed: []byte("x")}
	tx := &change{}
	tx.system = &metav1.System{Version: version12}
	remotes{tx}.recordIssuers(old, edited)
	if issuers := RemoteIssuers(edited); len(issuers) != 1 || issuers[0].GetActor() != "user:ann" {
		t.Errorf("got the issuers %v, want ann", issuers)
	}
	if RevokeRemoteLogin(edited, func(*metav1.Stamp) bool { return true }) != nil {
		t.Error("revoked a password that ann may never have seen")
	}
}

func TestRestoreRevokesARemoteLoginFromBeforeVersion12(t *testing.T) {
	s := newStoryRunner(t)
	s.accept("init version=11\nterm n=1\n%s", ldapLogin("ann", "1")+`
		create_project {project: "a"}
		set_project_member {project: "a" subject: "user:ann" role: "admin"}`)
	s.as("ann", `put_remote {remote {name: "a/r" url: "https://b.test" user: "u" sealed: "x"}}`)
	backup := s.backup()
	s.accept(`raise_version {version: 12}
		remove_remote {name: "a/r"}
		hand_over {revoked_subject: "user:ann" revoked_repositories: "**"}`)
	row, err := s.restoredFrom(backup, s.backup()).view().Remote("a/r")
	if err != nil || !RemotePasswordRevoked(row) {
		t.Errorf("got %v, %v, want a revoked password", row, err)
	}
}

func TestRestoreRevokesTheRemoteLoginOfAUserWhoseNameWasReused(t *testing.T) {
	s := newStoryRunner(t)
	s.accept("init version=12\nterm n=1\n%s", ldapLogin("ann", "1")+`
		create_project {project: "a"}
		set_project_member {project: "a" subject: "user:ann" role: "admin"}`)
	s.as("ann", `put_remote {remote {name: "a/r" url: "https://b.test" user: "u" sealed: "x"}}`)
	backup := s.backup()
	s.accept(`remove_remote {name: "a/r"}
		forget_account {subject: "user:ann"}
		remove_roles {subject: "user:ann"}
		hand_over {revoked_subject: "user:ann" revoked_repositories: "**"}
		%s`, ldapLogin("ann", "2"))
	restored := s.restoredFrom(backup, s.backup()).view()
	row, err := restored.Remote("a/r")
	if err != nil || !RemotePasswordRevoked(row) {
		t.Errorf("got %v, %v, want a revoked password", row, err)
	}
	if kept, err := restored.RevokedRemotes("a/r"); len(kept) != 1 {
		t.Errorf("got %v, %v, want a record of the revoked password", kept, err)
	}
}
