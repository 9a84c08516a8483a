package meta

import "testing"

// At the restored version, no user could be reset, and an older release could join that ignores the users.
func TestRestoreToBeforeLocalUsersRaisesTheVersion(t *testing.T) {
	r := newTimeline(t).back(`raise_version {version: 11}`, `create_user {subject: "user:ann" password {scheme: "bcrypt$10" sealed: "a"}}`)
	r.do(`update_user {subject: "user:ann" password {scheme: "bcrypt$10" sealed: "b"}}`)
}
