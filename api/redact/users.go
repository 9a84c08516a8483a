package redact

import "regexp"

// The errors of pins and tag protections are the only ones that name users other than the caller. They are matched by their
// text, because a leader of an earlier release, or at a released command version, sends nothing else that locates the names.
var (
	pinOwner      = regexp.MustCompile(` is pinned by .+? \(`)
	exemptedUsers = regexp.MustCompile(`( is protected by rule .+?): only .+ may (move|delete) it`)
)

// Users removes the names of users, groups and robots from an error message that is sent to an anonymous client.
func Users(message string) string {
	message = pinOwner.ReplaceAllString(message, " is pinned by a user (")
	return exemptedUsers.ReplaceAllString(message, "$1: only certain users may $2 it")
}
