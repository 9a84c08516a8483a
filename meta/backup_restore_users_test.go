package meta

import "testing"

// At the restored version, no user could be reset, and an older release could join that ignores the users.
func TestRestoreToBeforeLocalUsersRaisesTheVersion(t *testing.T) {
	r := newTimeline(t).back(`raise_version {version: 11}`, `create_user {subject: "user:ann" password {scheme: "bcrypt$10" sealed: "a"}}`)
	r.do(`update_user {subject: "user:ann" password {scheme: "bcrypt$10" sealed: "b"}}`)
}

func TestRestoreToBeforeImportedCredentialsRaisesTheVersion(t *testing.T) {
	const secret = `import_credentials {changes {credential {name {source: "h" kind: "cli-secret" name: "oli"} subject: "user:oli@corp" login: "oli" fingerprint: "33333333333333333333333333333333" hash {scheme: "a" sealed: "3"}} account {source: "corp" id: "1"}}}`
	newTimeline(t).back(`raise_version {version: 11}`, secret).do(secret)
}
